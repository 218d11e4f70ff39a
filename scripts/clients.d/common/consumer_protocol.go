package harness

// ConsumerProtocolClient is what a client's program provides if the client has the consumer protocol, and
// transactions.
type ConsumerProtocolClient interface {
	Client
	TransactionalClient
	// WithConsumerProtocol gives the same client with that protocol. Its members take a topic that begins
	// with ^ as a pattern.
	WithConsumerProtocol() ConsumerProtocolClient
	// GroupType is "classic" or "consumer".
	GroupType(group string) (string, error)
}

type protocolChecks struct {
	transactionChecks
	groupType func(group string) (string, error)
}

func switched(classic *checks) protocolChecks {
	client, able := classic.client.(ConsumerProtocolClient)
	if !able {
		panic(Cannot("the client lacks the consumer protocol"))
	}
	client = client.WithConsumerProtocol()
	all := &checks{client: client, prefix: classic.prefix + "-consumer"}
	return protocolChecks{transactionChecks{all, client}, client.GroupType}
}

func (checks *checks) consumerProtocol() {
	check := func(name string, body func(protocolChecks), group string) {
		checks.check(name, func() {
			checks := switched(checks)
			body(checks)
			// A client may fall back to the classic protocol without saying so.
			kind := get(checks.groupType(checks.prefix + "-" + group))
			expect(kind == "consumer", "the group's type: %q instead of consumer", kind)
		})
	}
	check("consumer-rebalance", protocolChecks.groupRebalance, "group")
	check("consumer-commit-resume", protocolChecks.commitResume, "resume")
	check("consumer-describe", protocolChecks.describeGroup, "resume")
	check("consumer-pattern", protocolChecks.pattern, "pattern")
	check("consumer-send-offsets", protocolChecks.sendOffsets, "offsets-in")
	checks.check("consumer-migration", func() { switched(checks).migration(checks.client) })
}

func (checks protocolChecks) pattern() {
	must(checks.client.Produce(checks.topic("pattern-1", sharedPartitions), batch(0), "none"))
	must(checks.client.Produce(checks.topic("pattern-other", sharedPartitions), batch(1), "none"))
	group := checks.prefix + "-pattern"
	member := get(checks.client.Member("^"+group+"-[0-9]", group, ReadUncommitted))
	defer leave(member)
	expectRead(member, 0)
	must(checks.client.Produce(checks.topic("pattern-2", sharedPartitions), batch(2), "none"))
	expectRead(member, 0, 2)
}

func (checks protocolChecks) migration(classic Client) {
	group := checks.group("migration")
	defer group.close()
	stage := func(kind string) {
		group.wave()
		group.expectAllGotSome()
		waitUntil("the type "+kind, func() bool { return get(checks.groupType(group.topic)) == kind })
	}
	group.join(classic)
	stage("classic")
	group.join(checks.client)
	stage("consumer")
	group.oldestLeaves()
	stage("consumer")
	group.join(classic)
	stage("consumer")
	group.oldestLeaves()
	stage("classic")
}
