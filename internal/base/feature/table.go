package feature

// The features, by level. Their numbers are neither stored nor sent; only levels are. The table below describes each.
//
// Up to Floor, only those that a client checks are listed.
const (
	Initial Feature = iota

	MessageIDs
	LoadSettings
	KeepTTL
	ClusterPlans
	Backups
	AccessControl

	SplitBytes
	Tenants

	ScopedMessageIDs
	BackupAccess

	Delegation

	Trimming
	ReaderControl
	Browsing
	Inspection
	LastBackup

	Transactions
	Tiering

	CacheSettings
	Erasure
	Release
	ClearMissed
	Rotation
	ValueSearch
	CreateIdentity
	AppendIDs
	JobControl
	Snooze
	Partitions

	KafkaForm
	LargeHeaders
	ShardPositions
	EndClaims
	FailureCommits
	CanceledKeys
	DuplicateFlags
	Partitioners
	TimeSummaries
	KafkaConfigs
	LimitsReached
	PlannedMoves
	KafkaConsumers
	KafkaReset
	ReaderHistory
	RetentionEvicts
	QueueFences
	RedriveInbox
	RetryDelays
	JobErrors
	JobLists
	AddedPartitions
	Replacement
	Compaction
	EraseKeys
	SkippedOffsets
	ReadOnly
	RestoreCounts
	RestoredReaders
	KafkaTxns
	BrokerAssigns
	SCRAM
	LogAppendTime

	count
)

// table gives each feature its level. Levels are stored in the catalog and sent to other nodes and to clients, so the level of
// a released feature never changes. The manual's table is generated from the descriptions of those above Floor.
var table = [count]Row{
	Initial: {1, "the initial features"},

	MessageIDs:    {2, "message IDs (the header `quire-message-id`)"},
	LoadSettings:  {2, "`duplicate-window` and `split-rate`; splits and merges by load"},
	KeepTTL:       {2, "puts that keep the expiry, and touches"},
	ClusterPlans:  {2, "draining and removing nodes, and rebalancing"},
	Backups:       {2, "backups"},
	AccessControl: {2, "identities and roles"},

	SplitBytes: {3, "`split-bytes`"},
	Tenants:    {3, "tenants, quotas and the audit topic"},

	ScopedMessageIDs: {4, "message IDs that are scoped to the key, also for puts, deletes and adds; a `duplicate-window` above 1 h; deduplication of uploads of any length"},
	BackupAccess:     {4, "the role `backup` and the backup key"},

	Delegation: {5, "tenant administrators, and topics shared between tenants"},

	Trimming:      {6, "trimming topics"},
	ReaderControl: {6, "pausing, purging, resetting and inspecting groups and queues"},
	Browsing:      {6, "browsing records, and header filters"},
	Inspection:    {6, "listing client connections and usage; access files"},
	LastBackup:    {6, "recording the time of the last backup"},

	Transactions: {7, "transactions"},
	Tiering:      {7, "tiered topics and recovery from a bucket"},

	CacheSettings:  {9, "`compact-after` and `when-full`"},
	Erasure:        {9, "`quire cluster erase`"},
	Release:        {9, "releasing a job without using an attempt"},
	ClearMissed:    {9, "`quire queue clear-missed`"},
	Rotation:       {9, "replacing the secret and the CA"},
	ValueSearch:    {9, "searching values"},
	CreateIdentity: {9, "creating an identity only if it does not exist"},
	AppendIDs:      {9, "appends that return the IDs of their records"},
	JobControl:     {9, "inspecting, canceling and running a job by its ID"},
	Snooze:         {9, "snoozing a job"},
	Partitions:     {9, "`partitions`, and the Kafka protocol"},

	KafkaForm:       {10, "compressed Kafka batches that are stored and fetched as their producer sent them"},
	LargeHeaders:    {10, "records with more than 16 KiB of headers"},
	ShardPositions:  {10, "sharding a queue on a partitioned topic in key order"},
	EndClaims:       {10, "ending the waiting claims of a worker that stops"},
	FailureCommits:  {10, "transactions that nack, reject or snooze their jobs"},
	CanceledKeys:    {10, "keeping the key of a canceled job blocked through a failover"},
	DuplicateFlags:  {10, "reporting which records of a batch were duplicates"},
	Partitioners:    {10, "`partitioner`"},
	TimeSummaries:   {10, "the index for seeking by a Kafka record's time"},
	KafkaConfigs:    {10, "storing the Kafka configs that have no setting"},
	LimitsReached:   {10, "showing in the status that a node rejects clients at a limit"},
	PlannedMoves:    {10, "giving no leadership to a node that is stopping or catching up, and keeping leases when a full disk moves their queue"},
	KafkaConsumers:  {10, "letting the consumer of a Kafka group in without a permission on the topics that it no longer reads"},
	KafkaReset:      {10, "`quire group reset --kafka`"},
	ReaderHistory:   {10, "the last hour of a group or queue"},
	RetentionEvicts: {10, "reporting the keys that retention removes from a cache as deletes"},
	QueueFences:     {10, "one fence for the writes of a queue, and deletions of queues that are finished after a crash"},
	RedriveInbox:    {10, "redriven jobs that wait in runs, like retries"},
	RetryDelays:     {10, "`max-backoff`, and a queue's `backoff` in place of a worker's own delay"},
	JobErrors:       {10, "keeping the errors of a job's attempts"},
	JobLists:        {10, "listing jobs by state, sorting and searching dead letters, and one ID for a job and its dead letter"},
	AddedPartitions: {10, "adding partitions"},
	Replacement:     {10, "merging the small segments of partitions"},
	Compaction:      {10, "`compact`, `compact-within`, `compact-percent` and `tombstone-age`"},
	EraseKeys:       {10, "`quire topic erase-key`"},
	SkippedOffsets:  {10, "imports and restores that keep the gaps between offsets"},
	ReadOnly:        {10, "`quire cluster read-only`, and stopping writes when a standby is promoted"},
	RestoreCounts:   {10, "leader epochs that tell Kafka consumers of a restore"},
	RestoredReaders: {10, "restoring a topic with its queues and groups"},
	KafkaTxns:       {10, "Kafka's transactions"},
	BrokerAssigns:   {10, "Kafka groups with `group.protocol=consumer`"},
	SCRAM:           {10, "SCRAM logins"},
	LogAppendTime:   {10, "`message.timestamp.type=LogAppendTime`"},
}

// releases maps a level to the released commit that has it. The levels between them were never released on their own.
var releases = map[Level]string{1: "1d9a511", 3: "7867cce", 7: "dae24d8e", 9: "8033b700"}
