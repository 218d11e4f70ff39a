//! Tests that no client stays stuck in ordinary situations of a cluster, on the program itself.

mod client;
mod cluster;
mod consumers;
mod directories;
mod disks;
mod hung_write;
mod listeners;
mod network;
