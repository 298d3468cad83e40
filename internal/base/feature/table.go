package feature

// The features, by level. Their numbers are neither stored nor sent; only levels are. The table below describes each.
const (
	Initial Feature = iota

	SegmentRepair
	MessageIDs
	LoadSettings
	CounterLifecycle
	KeepTTL
	TopicEpochs
	QueueState2
	LargeCopies
	PartialRanges
	ClusterPlans
	Backups
	AccessControl
	DurableStreams
	WrittenSegments

	Vnodes
	SplitBytes
	ShardedQueues
	Tenants

	ScopedMessageIDs
	ProducerFences
	LongTTLs
	SavedCommits
	FencedCopies
	RedriveMarkers
	BackupAccess
	ReadTokens

	Delegation
	RedisStreamRewrites
	KeyBatches

	Trimming
	ReaderControl
	Browsing
	Inspection
	LastBackup
	ConsoleLogin

	Transactions
	AtomicKeys
	Tiering
	SpreadReaders
	ForgetNodes
	SkipEpochs
	BusiestTopics

	NodeHealth
	ClusterTime
	KeyMemory
	SessionBase

	Requeue
	CompactedQueues
	LogKeys
	CacheSettings
	DiskReserve
	Erasure
	Cuts
	BucketFence
	RestoredIDs
	Release
	ClearMissed
	Rotation
	TombstoneExpiry
	KeyDryRuns
	ValueSearch
	CreateIdentity
	AppendIDs
	JobControl
	Snooze
	Schedule
	JobMarks
	QueueLimits
	SideStores
	ChainedAppends
	DelegatedTxns
	RequestLoad
	Partitions

	KafkaForm
	LargeHeaders
	ShardPositions
	Partitioners
	TimeSummaries
	KafkaConfigs
	LimitsReached
	StopNotices
	KafkaConsumers
	RetentionEvicts
	QueueFences

	count
)

// table gives each feature its level. Levels are stored in the catalog and sent to other nodes and to clients, so the level of
// a released feature never changes. The manual's table of levels is generated from these descriptions.
var table = [count]Row{
	Initial: {1, "the initial features"},

	SegmentRepair:    {2, "replacement of lost replicas of sealed segments"},
	MessageIDs:       {2, "message IDs (the header `quire-message-id`)"},
	LoadSettings:     {2, "`duplicate-window` and `split-rate`; splits and merges by load"},
	CounterLifecycle: {2, "listing, deletion and expiry of counters"},
	KeepTTL:          {2, "puts that keep the expiry, and touches"},
	TopicEpochs:      {2, "per-topic epochs, so that a version from another topic is never accepted"},
	QueueState2:      {2, "queue `backoff`, and the handover of queue leases"},
	LargeCopies:      {2, "maximum-size dead letters and delayed records"},
	PartialRanges:    {2, "reading part of a range without waiting for the rest, and group members that share a range"},
	ClusterPlans:     {2, "draining and removing nodes, and rebalancing"},
	Backups:          {2, "backups"},
	AccessControl:    {2, "identities and roles"},
	DurableStreams:   {2, "Durable Streams, and reading from a key's version in a log"},
	WrittenSegments:  {2, "recording in the catalog which open segments have been written to"},

	Vnodes:        {3, "vnodes"},
	SplitBytes:    {3, "`split-bytes`"},
	ShardedQueues: {3, "sharded queues"},
	Tenants:       {3, "tenants, quotas and the audit topic"},

	ScopedMessageIDs: {4, "message IDs that are scoped to the key, also for puts, deletes and adds; a `duplicate-window` above 1 h; deduplication of uploads of any length"},
	ProducerFences:   {4, "fencing of producers across the whole topic"},
	LongTTLs:         {4, "forwarding of TTLs above 292 years"},
	SavedCommits:     {4, "saving the commit positions of open segments"},
	FencedCopies:     {4, "fenced writes of dead letters and delayed records"},
	RedriveMarkers:   {4, "redrives that can be retried without a duplicate"},
	BackupAccess:     {4, "the role `backup` and the backup key"},
	ReadTokens:       {4, "read tokens"},

	Delegation:          {5, "tenant administrators, and topics shared between tenants"},
	RedisStreamRewrites: {5, "freeing the space of trimmed Redis streams, and fair access for several brokers that write one"},
	KeyBatches:          {5, "batched forwarding of key reads and writes between nodes"},

	Trimming:      {6, "trimming topics"},
	ReaderControl: {6, "pausing, purging, resetting and inspecting groups and queues"},
	Browsing:      {6, "browsing records, and header filters"},
	Inspection:    {6, "listing client connections and usage; access files"},
	LastBackup:    {6, "recording the time of the last backup"},
	ConsoleLogin:  {6, "the console's login"},

	Transactions:  {7, "transactions"},
	AtomicKeys:    {7, "Redis transactions and scripts"},
	Tiering:       {7, "tiered topics and recovery from a bucket"},
	SpreadReaders: {7, "groups and queues spread over the nodes, with as many replicas as their topics"},
	ForgetNodes:   {7, "forgetting lost nodes"},
	SkipEpochs:    {7, "new epochs after a recovery"},
	BusiestTopics: {7, "reporting the busiest topics"},

	NodeHealth:  {8, "taking faulty nodes out of service"},
	ClusterTime: {8, "one time of day for the whole cluster"},
	KeyMemory:   {8, "reporting the memory of key indexes"},
	SessionBase: {8, "producer sessions that stay distinct after their state has expired"},

	Requeue:         {9, "redrives that reach only their own queue"},
	CompactedQueues: {9, "queues on caches and counters"},
	LogKeys:         {9, "puts and deletes in a log with a key index"},
	CacheSettings:   {9, "`compact-after` and `when-full`"},
	DiskReserve:     {9, "the disk reserve for deletes and acknowledgements"},
	Erasure:         {9, "`quire cluster erase`"},
	Cuts:            {9, "backups and recovery manifests as consistent cuts"},
	BucketFence:     {9, "the recovery point, and its protection from old copies of disks"},
	RestoredIDs:     {9, "distinct cursors and dead letter IDs after a restore"},
	Release:         {9, "releasing a job without using an attempt"},
	ClearMissed:     {9, "`quire queue clear-missed`"},
	Rotation:        {9, "replacing the secret and the CA"},
	TombstoneExpiry: {9, "forgetting deleted topics after a week"},
	KeyDryRuns:      {9, "rejecting a transaction before it commits if its new keys do not fit in memory"},
	ValueSearch:     {9, "searching values"},
	CreateIdentity:  {9, "creating an identity only if it does not exist"},
	AppendIDs:       {9, "appends that return the IDs of their records"},
	JobControl:      {9, "inspecting, canceling and running a job by its ID"},
	Snooze:          {9, "snoozing a job"},
	Schedule:        {9, "retries and delayed jobs that wait in sorted runs on disk"},
	JobMarks:        {9, "retrying suspect jobs alone after a crash, and conflicts that use no attempt"},
	QueueLimits:     {9, "`max-rate` and `max-concurrency`"},
	SideStores:      {9, "dead letters that are stored on the node of their queue"},
	ChainedAppends:  {9, "several writes in flight to one Redis stream"},
	DelegatedTxns:   {9, "running Redis transactions and scripts on the leader of their keys"},
	RequestLoad:     {9, "balancing leaders by their requests"},
	Partitions:      {9, "`partitions`, and the Kafka protocol"},

	KafkaForm:       {10, "compressed Kafka batches that are stored and fetched as their producer sent them"},
	LargeHeaders:    {10, "records with more than 16 KiB of headers"},
	ShardPositions:  {10, "sharding a queue on a partitioned topic in key order"},
	Partitioners:    {10, "`partitioner`"},
	TimeSummaries:   {10, "the index for seeking by a Kafka record's time"},
	KafkaConfigs:    {10, "storing the Kafka configs that have no setting"},
	LimitsReached:   {10, "showing in the status that a node rejects clients at a limit"},
	StopNotices:     {10, "giving no leadership to a node that is stopping"},
	KafkaConsumers:  {10, "letting the consumer of a Kafka group in without a permission on the topics that it no longer reads"},
	RetentionEvicts: {10, "reporting the keys that retention removes from a cache as deletes"},
	QueueFences:     {10, "one fence for the writes of a queue, and deletions of queues that are finished after a crash"},
}

// releases maps a level to the released commit that has it. The levels between them were never released on their own.
var releases = map[Level]string{1: "1d9a511", 3: "7867cce", 7: "dae24d8e", 9: "8033b700"}
