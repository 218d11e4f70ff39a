package main

import (
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	harness "helix/clients/common"
)

var _ harness.TransactionalClient = (*franz)(nil)

func (franz *franz) Refusals() harness.Refusals {
	return harness.Refusals{Fenced: "PRODUCER_FENCED", Timeout: "PRODUCER_FENCED|INVALID_TXN_STATE",
		StaleMember: "FENCED_INSTANCE_ID"}
}

func (franz *franz) StableOffsets(topic string) ([]int64, error) {
	ctx, cancel := harness.Within()
	defer cancel()
	listed, err := franz.admin.ListCommittedOffsets(ctx, topic)
	ends := make([]int64, len(listed[topic]))
	for partition, end := range listed[topic] {
		ends[partition] = end.Offset
	}
	return ends, errors.Join(err, listed.Error())
}

// transactional has a session only if it consumes.
type transactional struct {
	*kgo.Client
	session *kgo.GroupTransactSession
}

func (franz *franz) Transactional(settings harness.TransactionalSettings) (harness.Transactional, error) {
	producer, err := franz.newTransactional(settings, append(franz.consumerOptions(), kgo.TransactionalID(settings.ID),
		kgo.TransactionTimeout(settings.Timeout), kgo.RecordPartitioner(kgo.ManualPartitioner())))
	if err != nil {
		return nil, err
	}
	ctx, cancel := harness.Within()
	defer cancel()
	_, _, err = producer.ProducerID(ctx)
	return producer, err
}

func (franz *franz) newTransactional(settings harness.TransactionalSettings, options []kgo.Opt) (*transactional, error) {
	if settings.Group == "" {
		client, err := kgo.NewClient(options...)
		return &transactional{Client: client}, err
	}
	options = append(options, franz.memberOptions(settings.Topic, settings.Group)...)
	if !franz.consumerProtocol {
		// A session that knows of its loss aborts without asking the broker. So it is a static member, which the next
		// one replaces, and which learns of that only from a heartbeat. A cooperative member would send an early one.
		options = append(options, kgo.InstanceID("only"), kgo.HeartbeatInterval(2*time.Minute),
			kgo.SessionTimeout(5*time.Minute), kgo.Balancers(kgo.RangeBalancer()))
	}
	session, err := kgo.NewGroupTransactSession(append(options, kgo.FetchIsolationLevel(kgo.ReadCommitted()))...)
	if err != nil {
		return nil, err
	}
	return &transactional{session.Client(), session}, nil
}

func (producer *transactional) Begin() error {
	if producer.session != nil {
		return producer.session.Begin()
	}
	return producer.BeginTransaction()
}

func (producer *transactional) Send(topic string, records []harness.Record) error {
	return send(producer.Client, topic, records)
}

func (producer *transactional) Commit() error { return producer.end(kgo.TryCommit) }

func (producer *transactional) Abort() error { return producer.end(kgo.TryAbort) }

func (producer *transactional) end(try kgo.TransactionEndTry) error {
	ctx, cancel := harness.Within()
	defer cancel()
	if producer.session == nil {
		return producer.EndTransaction(ctx, try)
	}
	committed, err := producer.session.End(ctx, try)
	if err == nil && try == kgo.TryCommit && !committed {
		return errors.New("the session aborted the transaction")
	}
	return err
}

func (producer *transactional) Take(count int) ([]harness.Record, error) {
	ctx, cancel := harness.Within()
	defer cancel()
	return pollUntil(ctx, producer.Client, count)
}

// Stall has nothing to do: the next member takes its place.
func (producer *transactional) Stall() error { return nil }
