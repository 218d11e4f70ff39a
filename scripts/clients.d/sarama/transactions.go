package main

import (
	"context"
	"errors"
	"regexp"
	"sync/atomic"
	"time"

	"github.com/IBM/sarama"

	harness "helix/clients/common"
)

var _ harness.TransactionalClient = (*client)(nil)

func (client *client) Refusals() harness.Refusals {
	fenced := regexp.QuoteMeta(sarama.ErrProducerFenced.Error())
	stale := regexp.QuoteMeta(sarama.ErrUnknownMemberId.Error())
	return harness.Refusals{Fenced: fenced, Timeout: fenced, StaleMember: stale}
}

func (client *client) StableOffsets(topic string) ([]int64, error) {
	count, err := client.PartitionCount(topic)
	if err != nil {
		return nil, err
	}
	latest := map[int32]int64{}
	for partition := range count {
		latest[partition] = sarama.OffsetNewest
	}
	options := &sarama.ListOffsetsOptions{IsolationLevel: sarama.ReadCommitted}
	listed, err := client.admin.ListOffsets(map[string]map[int32]int64{topic: latest}, options)
	ends := make([]int64, count)
	for partition, end := range listed[topic] {
		if !errors.Is(end.Err, sarama.ErrNoError) {
			return nil, end.Err
		}
		ends[partition] = end.Offset
	}
	return ends, err
}

type transactional struct {
	client     *client
	settings   harness.TransactionalSettings
	producer   sarama.SyncProducer
	membership atomic.Pointer[sarama.ConsumerGroupMetadata]
	offsets    []*sarama.PartitionOffsetMetadata
	leave      func() error
}

func (client *client) Transactional(settings harness.TransactionalSettings) (harness.Transactional, error) {
	config := producerConfig("none", true)
	config.Producer.Transaction.ID, config.Producer.Transaction.Timeout = settings.ID, settings.Timeout
	producer, err := sarama.NewSyncProducer(client.bootstrap, config)
	return &transactional{client: client, settings: settings, producer: producer, leave: func() error { return nil }}, err
}

func (one *transactional) Begin() error { return one.producer.BeginTxn() }

func (one *transactional) Send(topic string, records []harness.Record) error {
	return send(one.producer, topic, records)
}

func (one *transactional) Commit() error {
	if one.offsets != nil {
		offsets := map[string][]*sarama.PartitionOffsetMetadata{one.settings.Topic: one.offsets}
		if err := one.producer.AddOffsetsToTxnWithGroupMetadata(offsets, one.membership.Load()); err != nil {
			return err
		}
	}
	return one.producer.CommitTxn()
}

func (one *transactional) Abort() error { return one.producer.AbortTxn() }

// join starts its consumer, which is a member until leave is called.
func (one *transactional) join() (<-chan harness.Record, <-chan error) {
	ctx, cancel := context.WithCancel(context.Background())
	records, ended := make(chan harness.Record), make(chan error, 1)
	own := func(session sarama.ConsumerGroupSession) {
		if session != nil {
			one.membership.Store(sarama.NewConsumerGroupMetadataFromSession(session, one.settings.Group, nil))
		}
	}
	take := func(record harness.Record, _ func()) {
		select {
		case records <- record:
		case <-ctx.Done():
		}
	}
	go func() {
		defer close(ended)
		ended <- one.client.consume(ctx, one.settings.Topic, one.settings.Group, harness.ReadCommitted, &handler{own, take})
	}()
	one.leave = func() error {
		cancel()
		return <-ended
	}
	return records, ended
}

func (one *transactional) Take(count int) (records []harness.Record, err error) {
	arriving, ended := one.join()
	next := map[int32]int64{}
	for deadline := time.After(harness.Deadline); len(records) < count; {
		select {
		case record := <-arriving:
			records, next[record.Partition] = append(records, record), record.Offset+1
		case err := <-ended:
			return nil, err
		case <-deadline:
			return nil, errors.New("waited for records of " + one.settings.Topic)
		}
	}
	for partition, offset := range next {
		one.offsets = append(one.offsets, &sarama.PartitionOffsetMetadata{Partition: partition, Offset: offset, LeaderEpoch: -1})
	}
	return records, nil
}

func (one *transactional) Stall() error { return one.leave() }

func (one *transactional) Close() {
	one.leave()
	one.producer.Close()
}
