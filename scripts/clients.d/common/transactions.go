package harness

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"time"
)

const (
	perBatch         = 30
	transactionCount = 3
	shortTimeout     = 5 * time.Second
	longTimeout      = 2 * time.Minute
)

// TransactionalClient is what a client's program provides if the client has transactions.
type TransactionalClient interface {
	Transactional(settings TransactionalSettings) (Transactional, error)
	// StableOffsets tells where each partition ends under read_committed.
	StableOffsets(topic string) ([]int64, error)
	Refusals() Refusals
}

// Refusals are patterns for the errors of a producer that is fenced, whose transaction has timed out, and whose
// consumer is no longer a member.
type Refusals struct{ Fenced, Timeout, StaleMember string }

// TransactionalSettings has a Topic and a Group only if the producer has a consumer.
type TransactionalSettings struct {
	ID           string
	Timeout      time.Duration
	Topic, Group string
}

// Transactional is a producer with a transactional id, and the consumer whose offsets it sends.
type Transactional interface {
	Begin() error
	// Send returns when all are acknowledged.
	Send(topic string, records []Record) error
	// Commit also sends the offsets after the records that it took: these clients send them no earlier.
	Commit() error
	Abort() error
	// Take reads at least count records as a member of its group. It commits nothing.
	Take(count int) ([]Record, error)
	// Stall lets the next member have its partitions. The producer does not learn of that.
	Stall() error
	Close()
}

// batch gives the records of one transaction, for all partitions.
func batch(number int) []Record { return numbered(perBatch, sharedPartitions, number*perBatch) }

func sortedNumbers(records []Record) []int { return slices.Sorted(slices.Values(numbers(records))) }

// firstOffsets tells where the batch begins in each partition.
func firstOffsets(reader *Member, number int) (offsets []int64) {
	records, _, _ := reader.look()
	for _, first := range numbers(batch(number))[:sharedPartitions] {
		offsets = append(offsets, records[slices.Index(numbers(records), first)].Offset)
	}
	return offsets
}

func write(producer Transactional, topic string, number int) {
	must(producer.Begin())
	must(producer.Send(topic, batch(number)))
}

// copyBatch begins a transaction that copies a batch, which must be the next one for the producer's group.
func copyBatch(producer Transactional, target string, number int) {
	taken := sortedNumbers(get(producer.Take(perBatch)))
	expect(slices.Equal(taken, numbers(batch(number))), "the input is %v instead of batch %d", taken, number)
	write(producer, target, number)
}

// expectRead: the reader gets these batches once and nothing else. Whatever was written before them would come first.
func expectRead(reader *Member, batches ...int) {
	var expected, read []int
	for _, number := range batches {
		expected = append(expected, numbers(batch(number))...)
	}
	waitUntil(fmt.Sprint("batches ", batches), func() bool {
		records, _, failure := reader.look()
		must(failure)
		read = sortedNumbers(records)
		return !slices.ContainsFunc(expected, func(number int) bool { return !slices.Contains(read, number) })
	})
	expect(slices.Equal(read, expected), "read %v instead of batches %v", read, batches)
}

func expectRefusal(what, pattern string, err error) {
	expect(err != nil, "%s: no error", what)
	fmt.Fprintf(os.Stderr, "%s: %v\n", what, err)
	expect(get(regexp.MatchString(pattern, err.Error())), "%s: %v instead of %s", what, err, pattern)
}

type transactionChecks struct {
	*checks
	TransactionalClient
}

func (checks *checks) checkTransactional(name string, body func(transactionChecks)) {
	checks.check(name, func() {
		client, able := checks.client.(TransactionalClient)
		if !able {
			panic(Cannot("the client has no transactional producer"))
		}
		body(transactionChecks{checks, client})
	})
}

func (checks *checks) transactions() {
	check := checks.checkTransactional
	check("transaction", transactionChecks.transaction)
	check("abort", transactionChecks.abort)
	check("fenced", transactionChecks.fenced)
	check("timeout", transactionChecks.timeout)
	check("send-offsets", transactionChecks.sendOffsets)
	check("zombie", transactionChecks.zombie)
}

func (checks transactionChecks) reader(topic string, isolation Isolation) *Member {
	return get(checks.client.Member(topic, topic+"-"+string(isolation), isolation))
}

func leave(member *Member) { must(member.Leave()) }

func (checks transactionChecks) producer(id string, timeout time.Duration) Transactional {
	return get(checks.Transactional(TransactionalSettings{ID: id, Timeout: timeout}))
}

// processor gives a producer whose consumer reads source in a group of that name.
func (checks transactionChecks) processor(id, source string) Transactional {
	return get(checks.Transactional(TransactionalSettings{ID: id, Timeout: longTimeout, Topic: source, Group: source}))
}

func (checks transactionChecks) transaction() {
	topic := checks.topic("transaction", sharedPartitions)
	committed, uncommitted := checks.reader(topic, ReadCommitted), checks.reader(topic, ReadUncommitted)
	defer leave(committed)
	defer leave(uncommitted)
	producer := checks.producer(topic, longTimeout)
	defer producer.Close()
	for number := range transactionCount {
		write(producer, topic, number)
		expectRead(uncommitted, upTo(0, number+1)...)
		ends, starts := get(checks.StableOffsets(topic)), firstOffsets(uncommitted, number)
		expect(slices.Equal(ends, starts), "the ends under read_committed: %v instead of %v", ends, starts)
		expectRead(committed, upTo(0, number)...)
		must(producer.Commit())
		expectRead(committed, upTo(0, number+1)...)
	}
}

func (checks transactionChecks) abort() {
	topic := checks.topic("abort", sharedPartitions)
	producer := checks.producer(topic, longTimeout)
	defer producer.Close()
	for number, end := range []func() error{producer.Commit, producer.Abort, producer.Commit} {
		write(producer, topic, number)
		must(end())
	}
	committed, uncommitted := checks.reader(topic, ReadCommitted), checks.reader(topic, ReadUncommitted)
	defer leave(committed)
	defer leave(uncommitted)
	expectRead(committed, 0, 2)
	expectRead(uncommitted, 0, 1, 2)
}

func (checks transactionChecks) keepCommitting() {
	topic := checks.topic("commits", sharedPartitions)
	producer := checks.producer(os.Getenv("HELIX_CLIENTS_ID"), longTimeout)
	defer producer.Close()
	for number := 0; ; number++ {
		if _, err := os.Stat(os.Getenv("HELIX_CLIENTS_WHILE")); err != nil {
			return
		}
		write(producer, topic, number)
		must(producer.Commit())
		fmt.Println("committed", (number+1)*perBatch)
	}
}

func (checks transactionChecks) fenced() {
	topic := checks.topic("fenced", sharedPartitions)
	committed := checks.reader(topic, ReadCommitted)
	defer leave(committed)
	first := checks.producer(topic, longTimeout)
	defer first.Close()
	write(first, topic, 0)
	second := checks.producer(topic, longTimeout)
	defer second.Close()
	write(second, topic, 1)
	expectRefusal("the first producer's commit", checks.Refusals().Fenced, first.Commit())
	must(second.Commit())
	expectRead(committed, 1)
}

func (checks transactionChecks) timeout() {
	topic := checks.topic("timeout", sharedPartitions)
	producer := checks.producer(topic, shortTimeout)
	defer producer.Close()
	write(producer, topic, 0)
	must(checks.client.Produce(topic, batch(1), "none"))
	committed := checks.reader(topic, ReadCommitted)
	defer leave(committed)
	expectRead(committed, 1)
	expectRefusal("the late commit", checks.Refusals().Timeout, producer.Commit())
}

func (checks transactionChecks) sendOffsets() {
	source, target := checks.topic("offsets-in", sharedPartitions), checks.topic("offsets-out", sharedPartitions)
	process := func(number int, end func(Transactional) error) {
		producer := checks.processor(source, source)
		defer producer.Close()
		copyBatch(producer, target, number)
		must(end(producer))
	}
	committed := checks.reader(target, ReadCommitted)
	defer leave(committed)
	must(checks.client.Produce(source, batch(0), "none"))
	process(0, Transactional.Commit)
	must(checks.client.Produce(source, batch(1), "none"))
	process(1, Transactional.Abort)
	process(1, Transactional.Commit)
	expectRead(committed, 0, 1)
}

func (checks transactionChecks) zombie() {
	source, target := checks.topic("zombie-in", sharedPartitions), checks.topic("zombie-out", sharedPartitions)
	must(checks.client.Produce(source, batch(0), "none"))
	committed := checks.reader(target, ReadCommitted)
	defer leave(committed)
	zombie := checks.processor(source, source)
	defer zombie.Close()
	copyBatch(zombie, target, 0)
	must(zombie.Stall())
	successor := checks.processor(source+"-successor", source)
	defer successor.Close()
	copyBatch(successor, target, 0)
	expectRefusal("the zombie's offsets", checks.Refusals().StaleMember, zombie.Commit())
	must(zombie.Abort())
	must(successor.Commit())
	expectRead(committed, 0)
}
