// Package native implements the server for Quire's native protocol, which is specified in
// docs/reference/native-protocol.md. It translates requests into calls of package api and has no topic or record logic of
// its own. Both `quire serve` and the embedded broker use it.
//
// # Concurrency
//
// Each connection has a reader goroutine and a writer goroutine. The reader submits writes in arrival order
// without waiting for them. Requests that may block, such as long polls, subscriptions and administration, run
// on their own goroutines, so responses can arrive in any order.
//
// A connection that sends many requests of one kind joins an event loop shared with other connections (loop.go),
// which avoids goroutine switches.
//
// # Backpressure
//
// Everything that a client can make grow is limited: requests in flight, bytes of incoming batches, and bytes
// of unsent responses. At a byte limit, the connection pauses reading or delivering. A client that stops
// reading its responses is disconnected, so it cannot hold memory for long.
package native
