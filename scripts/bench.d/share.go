// The load of scripts/bench.d/share, built with the module in load/. Members of a share group drain backlogs,
// and then read at a fixed rate. It fails unless every record arrives and every acknowledgement succeeds.
// The arguments are the process ids of the brokers.
package main

import (
	"context"
	"encoding/binary"
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	recordBytes = 100
	// Java's default. One batch of franz-go's default size would take all locks of the partition.
	batchBytes    = 16384
	microsPerTick = 10000
	patience      = time.Minute
)

var (
	address = flag.String("address", "", "HOST:PORT of a broker")
	name    = flag.String("name", "", "the group and its topic")
	members = flag.Int("members", 1, "the number of members")
	backlog = flag.Int("backlog", 0, "records in each backlog")
	rate    = flag.Int("rate", 0, "records per second afterwards")
	seconds = flag.Int("seconds", 0, "how long each of the two parts lasts")

	repeated atomic.Int64
	origin   = time.Now()
)

// A pass is a series of records, numbered from 0.
type pass struct {
	id uint64
	// For each record, the nanoseconds until its first delivery; 0 before it.
	delays  []atomic.Int64
	arrived atomic.Int64
}

func newPass(records int) *pass {
	return &pass{id: rand.Uint64(), delays: make([]atomic.Int64, records)}
}

// totals sums passes. CPU is in microseconds.
type totals struct{ records, seconds, brokerCPU, clientCPU float64 }

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func get[T any](value T, err error) T {
	must(err)
	return value
}

func await(what string, interval time.Duration, condition func() bool) {
	for start := time.Now(); !condition(); time.Sleep(interval) {
		if time.Since(start) > patience {
			log.Fatalf("waited %v for %s", patience, what)
		}
	}
}

func connect(options ...kgo.Opt) *kgo.Client {
	return get(kgo.NewClient(append(options, kgo.SeedBrokers(*address), kgo.MetadataMinAge(100*time.Millisecond))...))
}

// Each record has its number and the time when it was due, so a stalled producer hides no delay.
func (pass *pass) produce(producer *kgo.Client, interval time.Duration) {
	due := time.Since(origin)
	for number := range pass.delays {
		due += interval
		time.Sleep(due - time.Since(origin))
		value := make([]byte, recordBytes)
		binary.BigEndian.PutUint64(value, uint64(number))
		binary.BigEndian.PutUint64(value[8:], uint64(due))
		binary.BigEndian.PutUint64(value[16:], pass.id)
		producer.Produce(context.Background(), &kgo.Record{Value: value}, func(_ *kgo.Record, err error) { must(err) })
	}
	must(producer.Flush(context.Background()))
}

// Members fetch only when they poll. A fetch ahead would wait for locks that its own member has yet to
// acknowledge.
func join(admin *kgo.Client) (group []*kgo.Client) {
	for range *members {
		group = append(group, connect(kgo.ShareGroup(*name), kgo.ConsumeTopics(*name), kgo.MaxConcurrentFetches(0),
			kgo.FetchMaxWait(500*time.Millisecond),
			kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) { must(results.Error()) })))
	}
	isIdle := func(one kmsg.ShareGroupDescribeResponseGroupMember) bool {
		return len(one.Assignment.TopicPartitions) == 0
	}
	await("all assignments", 200*time.Millisecond, func() bool {
		request := kmsg.ShareGroupDescribeRequest{GroupIDs: []string{*name}}
		response, err := request.RequestWith(context.Background(), admin)
		// A new cluster has no coordinator yet.
		if kerr.IsRetriable(err) {
			return false
		}
		described := get(response, err).Groups[0].Members
		return len(described) == *members && !slices.ContainsFunc(described, isIdle)
	})
	return group
}

func (pass *pass) consume(running context.Context, member *kgo.Client) {
	for fetches := member.PollFetches(running); running.Err() == nil; fetches = member.PollFetches(running) {
		must(fetches.Err())
		now, fresh := int64(time.Since(origin)), int64(0)
		for record := range fetches.RecordsAll() {
			number, due := binary.BigEndian.Uint64(record.Value), int64(binary.BigEndian.Uint64(record.Value[8:]))
			if binary.BigEndian.Uint64(record.Value[16:]) == pass.id && pass.delays[number].CompareAndSwap(0, now-due) {
				fresh++
			}
		}
		member.MarkAcks(kgo.AckAccept)
		repeated.Add(int64(fetches.NumRecords()) - fresh)
		pass.arrived.Add(fresh)
	}
}

func leave(group []*kgo.Client) {
	var leaving sync.WaitGroup
	for _, member := range group {
		leaving.Go(func() {
			must(member.FlushAcks(context.Background()))
			member.Close()
		})
	}
	leaving.Wait()
}

// stat sums a field of /proc/PID/stat, numbered as in proc(5).
func stat(field int, pids ...string) (sum float64) {
	for _, pid := range pids {
		fields := strings.Fields(string(get(os.ReadFile("/proc/" + pid + "/stat"))))
		sum += get(strconv.ParseFloat(fields[field-1], 64))
	}
	return sum
}

func cpuMicros(pids ...string) float64 {
	return (stat(14, pids...) + stat(15, pids...)) * microsPerTick
}

// read lets the members poll until all records of the pass have arrived.
func (sum *totals) read(pass *pass, group []*kgo.Client, meanwhile func()) {
	running, stop := context.WithCancel(context.Background())
	var consumers sync.WaitGroup
	start, broker, client := time.Now(), cpuMicros(flag.Args()...), cpuMicros("self")
	for _, member := range group {
		consumers.Go(func() { pass.consume(running, member) })
	}
	meanwhile()
	await("all records", 2*time.Millisecond, func() bool { return int(pass.arrived.Load()) == len(pass.delays) })
	sum.records += float64(len(pass.delays))
	sum.seconds += time.Since(start).Seconds()
	sum.brokerCPU += cpuMicros(flag.Args()...) - broker
	sum.clientCPU += cpuMicros("self") - client
	stop()
	consumers.Wait()
}

func (sum *totals) drain(producer *kgo.Client, group []*kgo.Client, records int) {
	pass := newPass(records)
	pass.produce(producer, 0)
	sum.read(pass, group, func() {})
}

func p99Millis(measured []atomic.Int64) float64 {
	sorted := make([]int64, len(measured))
	for index := range measured {
		sorted[index] = measured[index].Load()
	}
	slices.Sort(sorted)
	return float64(sorted[len(sorted)*99/100]) / 1e6
}

func main() {
	flag.Parse()
	debug.SetGCPercent(400)
	producer := connect(kgo.DefaultProduceTopic(*name), kgo.ProducerLinger(5*time.Millisecond), kgo.UnknownTopicRetries(100),
		kgo.ProducerBatchMaxBytes(batchBytes), kgo.ProducerBatchCompression(kgo.NoCompression()))
	group := join(producer)
	var opening, drained, steady totals
	// The members connect and open their share sessions, which is not measured.
	opening.drain(producer, group, *backlog/10)
	for start := time.Now(); time.Since(start).Seconds() < float64(*seconds); {
		drained.drain(producer, group, *backlog)
	}
	live := newPass(*rate * *seconds)
	steady.read(live, group, func() { live.produce(producer, time.Second/time.Duration(*rate)) })
	megabytes := stat(24, flag.Args()...) * float64(os.Getpagesize()) / 1e6
	leave(group)
	fmt.Printf("backlog: records/s|%.0f\n", drained.records/drained.seconds)
	fmt.Printf("backlog: broker CPU µs/record|%.2f\n", drained.brokerCPU/drained.records)
	fmt.Printf("backlog: client CPU µs/record|%.2f\n", drained.clientCPU/drained.records)
	// The drain still delays the first fifth.
	fmt.Printf("%d/s: p99 ms|%.1f\n", *rate, p99Millis(live.delays[len(live.delays)/5:]))
	fmt.Printf("%d/s: broker CPU µs/record|%.1f\n", *rate, steady.brokerCPU/steady.records)
	fmt.Printf("RSS of all brokers, MB|%.0f\n", megabytes)
	fmt.Printf("repeated deliveries|%d\n", repeated.Load())
}
