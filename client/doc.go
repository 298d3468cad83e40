// Package client is the Go client for a Quire broker or cluster.
//
// [Dial] returns a [Client], which multiplexes concurrent requests over one connection and reconnects
// automatically. In a cluster it also connects to the brokers that serve those requests.
//
// To write records, use [Client.Produce] for one atomic batch, or a [Producer] for high throughput. To read
// them, use [Client.Read] to read up to the current end of a topic, [Client.Subscribe] to receive records as
// they are written, or [Client.Fetch] for a single request. A reader's position is a cursor: an opaque string
// that you can store anywhere and later use to resume at exactly that position.
//
// When several programs share a topic, the broker tracks their progress. The members of a consumer group
// ([Group]) divide the keys among themselves and read each key in order. A [Queue] delivers records
// individually, under leases. [Cache] and [Counter] read and write by key.
//
// For background jobs, start with package [github.com/quirelog/quire/jobs], which is smaller and typed.
//
// [Client.Admin] manages topics, nodes, identities, tenants and backups. For tests, package
// [github.com/quirelog/quire/quiretest] provides an in-memory broker.
//
// # Outages
//
// Long-running operations survive outages and run until you stop them. These are a [Producer] (including
// [Producer.Flush]), a [Subscription], [Member.Poll], [Group.Process], [Queue.Process], [Cache.Watch] and
// [Counter.Watch]. While no broker is available, they wait for as long as their contexts allow.
//
// Single calls fail after 15 seconds without a broker. So does [Producer.Close] if its context has no deadline,
// so that a program does not hang on exit. [WithReconnectTimeout] sets one timeout for both kinds of operation.
//
// # Outcomes
//
// Errors are [*status.Error] values; inspect them with errors.As, errors.Is or [status.CodeOf]. For a failed
// write, most codes mean that nothing was written. [status.Unknown], [status.Timeout], [status.NoQuorum], and
// [status.Canceled] for a request in flight, mean that the write may have been applied.
//
// A [Producer] retries unacknowledged batches and the broker deduplicates them, so each record is stored once
// and in order for its key. [Client.AppendIf] and the writes of a [Cache] or [Counter] are also retried and
// deduplicated. [Client.Produce] does not retry after an ambiguous failure unless you set [WithProduceRetries],
// which makes it at-least-once. Reads are always retried.
//
// Groups and queues deliver at least once. A processed record is redelivered if the program or its connection
// fails before the broker has recorded the commit or acknowledgement. Writes that are added to a [Tx] commit
// together with the record, exactly once. For other work, use [Member.RecordID] or [Job.ID] to detect redeliveries.
//
// # Goroutines and memory
//
// A Client, a Producer, and the Cursor and Close methods of a reader are safe for concurrent use. An iterator
// must be used by one goroutine at a time. Blocking operations take a context, and buffers are bounded by
// limits that options can set.
//
// The caller owns the records that reads return: their bytes are never modified or reused. Records from the
// same response share one buffer, so copy a record if you keep only a few out of many.
package client
