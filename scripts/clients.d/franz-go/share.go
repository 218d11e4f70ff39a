package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	harness "helix/clients/common"
)

var _ harness.ShareClient = (*franz)(nil)

// SetGroupConfig builds the request itself, because kadm has no call for it.
func (franz *franz) SetGroupConfig(group, name, value string) error {
	client, err := franz.consumer()
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, cancel := harness.Within()
	defer cancel()
	request := kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name, Value: &value}},
	}}}
	response, err := request.RequestWith(ctx, client)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(response.Resources[0].ErrorCode)
}

func (franz *franz) HasNoLag(topic, group string) (bool, error) {
	ctx, cancel := harness.Within()
	defer cancel()
	groups, err := franz.admin.DescribeShareGroupOffsets(ctx, group)
	if _, isUnanswered := err.(*kadm.ShardErrors); isUnanswered {
		// The client doesn't repeat a FindCoordinator whose idle connection a restart has closed.
		fmt.Fprintln(os.Stderr, err)
		return false, nil
	}
	progress, found := groups[group].Offsets.Lookup(topic, 0)
	return found && progress.Lag == 0, errors.Join(err, groups[group].Err, progress.Err)
}

type shareMember struct {
	*kgo.Client
	held    []*kgo.Record
	refusal atomic.Pointer[error]
}

func (franz *franz) ShareMember(topic, group string, limit int) (_ harness.ShareMember, err error) {
	member := &shareMember{}
	options := []kgo.Opt{kgo.ShareGroup(group), kgo.ConsumeTopics(topic), kgo.ShareAckCallback(member.noteRefusal)}
	if limit != harness.NoLimit {
		options = append(options, kgo.ShareMaxRecords(int32(limit)), kgo.ShareMaxRecordsStrict())
	}
	member.Client, err = franz.consumer(options...)
	return member, err
}

func (member *shareMember) noteRefusal(_ *kgo.Client, results kgo.ShareAckResults) {
	if err := results.Error(); err != nil {
		member.refusal.Store(&err)
	}
}

func deliveryOf(record *kgo.Record) harness.Delivery {
	number, err := strconv.Atoi(string(record.Value))
	if err != nil {
		panic(err)
	}
	return harness.Delivery{Number: number, Count: int(record.DeliveryCount())}
}

func (member *shareMember) Hold() (deliveries []harness.Delivery, _ error) {
	if len(member.held) == 0 {
		ctx, cancel := context.WithTimeout(context.Background(), 200*time.Millisecond)
		defer cancel()
		fetches := member.PollFetches(ctx)
		if err := fetches.Err(); err != nil && !errors.Is(err, context.DeadlineExceeded) {
			return nil, err
		}
		member.held = fetches.Records()
	}
	for _, record := range member.held {
		deliveries = append(deliveries, deliveryOf(record))
	}
	return deliveries, nil
}

func (member *shareMember) Acknowledge(verdict func(harness.Delivery) harness.Verdict) error {
	member.held = slices.DeleteFunc(member.held, func(record *kgo.Record) bool {
		status := kgo.AckStatus(verdict(deliveryOf(record)))
		record.Ack(status)
		return status != kgo.AckRenew
	})
	ctx, cancel := harness.Within()
	defer cancel()
	err := member.FlushAcks(ctx)
	if refusal := member.refusal.Swap(nil); refusal != nil {
		return *refusal
	}
	return err
}
