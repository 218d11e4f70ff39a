//! Tests the commands for clusters as people use them: the program itself against a whole node.

mod access;
mod careless;
mod decoders;
mod exports;
mod groups;
mod local;
mod nodes;
mod outages;
mod records;
mod recovery;
mod scaling;
mod slips;
mod stopped_dirs;
mod terminal;
mod topics;
mod transactions;
