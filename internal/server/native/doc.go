// Package native implements the server for Quire's native protocol, which is specified in
// docs/native-protocol.md. It translates requests into calls on a [Broker] and has no topic or record logic of
// its own. Both `quire serve` and the embedded broker use it.
//
// # Concurrency
//
// Each connection has a reader goroutine and a writer goroutine. The reader submits writes in arrival order
// without waiting for them. Requests that may block, such as long polls, subscriptions and administration, run
// on their own goroutines, so responses can arrive in any order.
//
// Two optimizations avoid goroutine switches. A connection that sends only small writes, one at a time, runs
// the group commit on its reader (inlinecommit.go); this is the only case in which a request delays later ones.
// A connection that sends many requests of one kind joins an event loop shared with other connections
// (loop.go).
//
// # Backpressure
//
// Everything that a client can make grow is limited: requests in flight, bytes of incoming batches, and bytes
// of unsent responses. At a byte limit, the connection pauses reading or delivering. A client that stops
// reading its responses is disconnected, so it cannot hold memory for long.
package native
