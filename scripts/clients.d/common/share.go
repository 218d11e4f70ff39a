package harness

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"slices"
	"sync/atomic"
)

// Verdict is a type of acknowledgement, with its number in the protocol.
type Verdict int8

const (
	accept Verdict = iota + 1
	release
	reject
	renew
)

const (
	// NoLimit lets a member acquire whole batches.
	NoLimit      = 0
	shareBacklog = 500
)

// Delivery is the number in a record's value, and its delivery count.
type Delivery struct{ Number, Count int }

// ShareClient is what a client's program provides if the client has share groups.
type ShareClient interface {
	Client
	TransactionalClient
	SetGroupConfig(group, name, value string) error
	// HasNoLag tells whether the broker reports a lag of 0 for partition 0.
	HasNoLag(topic, group string) (bool, error)
	ShareMember(topic, group string, limit int) (ShareMember, error)
}

type ShareMember interface {
	// Hold polls briefly, unless the member still holds records.
	Hold() ([]Delivery, error)
	// Acknowledge covers all held records. No error means that the broker has confirmed it.
	Acknowledge(func(Delivery) Verdict) error
	Close()
}

// shares is one check. Its group and its topic of one partition have the same name.
type shares struct {
	ShareClient
	name    string
	members []ShareMember
	// For each number, the counts of its acknowledged deliveries.
	counts  map[int][]int
	written int
}

func (checks *checks) checkShares(name string, body func(*shares)) {
	checks.check(name, func() {
		group := &shares{ShareClient: checks.client.(ShareClient), name: checks.topic(name, 1), counts: map[int][]int{}}
		defer func() {
			for _, member := range group.members {
				member.Close()
			}
		}()
		group.configure("share.auto.offset.reset", "earliest")
		body(group)
	})
}

func (checks *checks) shares() {
	checks.checkShares("share-members", (*shares).threeMembers)
	checks.checkShares("share-acknowledge", (*shares).acknowledge)
	checks.checkShares("share-renew", (*shares).renew)
	checks.checkShares("share-record-limit", (*shares).recordLimit)
	checks.checkShares("share-read-committed", (*shares).readCommitted)
	checks.checkShares("share-dead-letters", func(group *shares) {
		topic := "dlq." + group.name
		must(group.CreateTopic(topic, 1))
		checks.awaitPartitions(topic, 1)
		group.deadLetters(topic)
	})
}

func acceptAll(Delivery) Verdict { return accept }
func once(int) int               { return 1 }

func (group *shares) configure(key, value string) { must(group.SetGroupConfig(group.name, key, value)) }
func (group *shares) produce(count int)           { must(group.ProduceIdempotent(group.name, group.next(count))) }
func (group *shares) isDone() bool                { return get(group.HasNoLag(group.name, group.name)) }

func (group *shares) next(count int) []Record {
	group.written += count
	return numbered(count, 1, group.written-count)
}

func (group *shares) join(limit int) ShareMember {
	member := get(group.ShareMember(group.name, group.name, limit))
	group.members = append(group.members, member)
	return member
}

func awaitRecords(member ShareMember, meanwhile func()) []Delivery {
	waitUntil("a delivery", func() bool {
		meanwhile()
		return len(get(member.Hold())) > 0
	})
	return get(member.Hold())
}

func expectHeld(held []Delivery, expected ...Delivery) {
	expect(slices.Equal(held, expected), "a member holds %+v instead of %+v", held, expected)
}

// work tells whether the member had records.
func (group *shares) work(member ShareMember, verdict func(Delivery) Verdict) bool {
	held := get(member.Hold())
	must(member.Acknowledge(verdict))
	for _, one := range held {
		group.counts[one.Number] = append(group.counts[one.Number], one.Count)
	}
	return len(held) > 0
}

func (group *shares) drain(verdict func(Delivery) Verdict) {
	waitUntil("the last record and a lag of 0", func() bool {
		for _, member := range group.members {
			group.work(member, verdict)
		}
		return group.counts[group.written-1] != nil && group.isDone()
	})
}

// expectDeliveries drains the topic, and then one more record. A record that wrongly returns would come
// before that one.
func (group *shares) expectDeliveries(verdict func(Delivery) Verdict, times func(number int) int) {
	group.drain(verdict)
	group.produce(1)
	group.drain(verdict)
	for number := range group.written {
		counts, expected := group.counts[number], upTo(1, times(number)+1)
		expect(slices.Equal(counts, expected), "delivery counts of record %d: %v instead of %v", number, counts, expected)
	}
}

func (group *shares) threeMembers() {
	idle := map[ShareMember]bool{group.join(NoLimit): true, group.join(NoLimit): true, group.join(NoLimit): true}
	waitUntil("each member to get records", func() bool {
		for _, member := range group.members {
			group.produce(perBatch)
			if group.work(member, acceptAll) {
				delete(idle, member)
			}
		}
		return len(idle) == 0
	})
	group.expectDeliveries(acceptAll, once)
}

func (group *shares) acknowledge() {
	group.configure("share.delivery.count.limit", "3")
	group.produce(6)
	group.join(NoLimit)
	inTurn := func(one Delivery) Verdict { return []Verdict{accept, release, reject}[one.Number%3] }
	group.expectDeliveries(inTurn, func(number int) int { return []int{1, 3, 1}[number%3] })
}

// renew: the lock of record 1 is the younger one, so only renewals let that of record 0 outlast it.
func (group *shares) renew() {
	group.configure("share.record.lock.duration.ms", "5000")
	group.produce(2)
	holder := group.join(1)
	expectHeld(awaitRecords(holder, func() {}), Delivery{0, 1})
	keep := func() { must(holder.Acknowledge(func(Delivery) Verdict { return renew })) }
	expectHeld(awaitRecords(group.join(1), keep), Delivery{1, 1})
	expectHeld(awaitRecords(group.join(1), keep), Delivery{1, 2})
	must(holder.Acknowledge(acceptAll))
}

func (group *shares) recordLimit() {
	const limit = 7
	group.produce(perBatch)
	for _, first := range []int{0, limit} {
		var expected []Delivery
		for number := range limit {
			expected = append(expected, Delivery{first + number, 1})
		}
		expectHeld(awaitRecords(group.join(limit), func() {}), expected...)
	}
	group.expectDeliveries(acceptAll, once)
}

func (group *shares) readCommitted() {
	group.configure("share.isolation.level", string(ReadCommitted))
	producer := get(group.Transactional(TransactionalSettings{ID: group.name, Timeout: longTimeout}))
	defer producer.Close()
	readAndAbort := func() error {
		awaitRecords(group.join(NoLimit), func() {})
		return producer.Abort()
	}
	for _, end := range []func() error{producer.Commit, readAndAbort, producer.Commit} {
		must(producer.Begin())
		must(producer.Send(group.name, group.next(perBatch)))
		must(end())
	}
	group.expectDeliveries(acceptAll, func(number int) int { return []int{1, 0, 1, 1}[number/perBatch] })
}

func (group *shares) letter(number int) string {
	count, why := 3, "delivery count exceeded the threshold"
	if number%3 == 2 {
		count, why = 1, "rejected by client"
	}
	header := func(name string, value any) Header { return Header{"__dlq.errors." + name, fmt.Append(nil, value)} }
	return fmt.Sprintf("%s", []Header{header("topic", group.name), header("partition", 0), header("offset", number),
		header("group", group.name), header("delivery.count", count), header("message", "Offset "+why+".")})
}

func (group *shares) deadLetters(topic string) {
	must(group.SetTopicConfig(topic, "errors.deadletterqueue.group.enable", "true"))
	group.configure("errors.deadletterqueue.topic.name", topic)
	group.acknowledge()
	letters := map[string]bool{}
	waitUntil("4 dead letters", func() bool {
		for _, one := range get(group.Read(topic)) {
			expect(one.Key == nil && one.Value == nil, "a letter has the key %q and the value %q", one.Key, one.Value)
			letters[fmt.Sprintf("%s", one.Headers)] = true
		}
		return len(letters) >= 4
	})
	found := slices.Sorted(maps.Keys(letters))
	expected := []string{group.letter(1), group.letter(2), group.letter(4), group.letter(5)}
	expect(slices.Equal(found, expected), "dead letters: %v instead of %v", found, expected)
}

// shareRestart has one member, which doesn't fetch ahead. So a delivery after a confirmation was also sent
// after it.
type shareRestart struct {
	member ShareMember
	// For each accepted number, whether the broker has confirmed it.
	accepted  map[int]bool
	confirmed int
	// The producer adds a token for each record, and the member removes it.
	backlog chan bool
}

// releaseSome leaves holes in the stored progress.
func releaseSome(one Delivery) Verdict {
	if one.Number%7 == 0 && one.Count == 1 {
		return release
	}
	return accept
}

func (run *shareRestart) work() {
	held := get(run.member.Hold())
	for _, one := range held {
		expect(!run.accepted[one.Number], "%+v follows a confirmed acceptance", one)
	}
	isConfirmed := run.member.Acknowledge(releaseSome) == nil
	for _, one := range slices.DeleteFunc(held, func(one Delivery) bool { return releaseSome(one) != accept }) {
		if _, isKnown := run.accepted[one.Number]; !isKnown {
			<-run.backlog
		}
		if run.accepted[one.Number] = isConfirmed; isConfirmed {
			run.confirmed++
		}
	}
}

func (run *shareRestart) workUntil(what string, condition func() bool) {
	waitUntil(what, func() bool {
		run.work()
		return condition()
	})
}

func (run *shareRestart) awaitConfirmations(when string) {
	enough := run.confirmed + shareBacklog
	run.workUntil("confirmations "+when, func() bool { return run.confirmed >= enough })
}

func (run *shareRestart) workThroughRestart() {
	command, ended := exec.Command(os.Getenv("HELIX_CLIENTS_CONTROL"), "restart"), make(chan error, 1)
	command.Stderr = os.Stderr
	go func() { ended <- command.Run() }()
	defer func() { must(<-ended) }()
	for len(ended) == 0 {
		run.work()
	}
}

func (group *shares) restart() {
	run := shareRestart{member: group.join(perBatch), accepted: map[int]bool{}, backlog: make(chan bool, shareBacklog)}
	var produced atomic.Int64
	var stopped atomic.Bool
	mayProduce := func() bool {
		run.backlog <- true
		return !stopped.Load()
	}
	ended := make(chan error, 1)
	go func() { ended <- group.ProduceWhile(group.name, mayProduce, func(int) { produced.Add(1) }) }()
	run.awaitConfirmations("before the restart")
	run.workThroughRestart()
	run.awaitConfirmations("after the restart")
	stopped.Store(true)
	run.workUntil("a lag of 0", func() bool { return len(ended) > 0 && group.isDone() })
	must(<-ended)
	expect(len(run.accepted) == int(produced.Load()), "%d of %d records were accepted", len(run.accepted), produced.Load())
}
