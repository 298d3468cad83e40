// Package peer carries messages between the nodes of a cluster over persistent TCP connections. It
// authenticates the other end and treats messages as opaque.
//
// A node dials two connections to every other node, one per Lane, so that small messages do not queue behind
// batches. Its messages and requests go out on these connections, and the responses return on them. The other
// node uses its own pair for its messages and requests. The two connections of a pair are opened and closed
// together, and a Mesh reports Up only when both lead to the same process.
//
// The package guarantees that:
//
//   - Both sides have proven that they know the cluster secret before anything
//     reaches the Handler.
//   - Messages from one sender on one lane arrive complete, in order and at most
//     once. They are lost only when a connection ends.
//   - A call completes exactly once. The mesh fails it with status.Unavailable
//     only if the other side cannot have received the whole request.
//
// The secret is never sent. On its own it only keeps unauthorized nodes out. Protection against an attacker on
// the network requires TLS; see Config.Secure.
//
// Each peer costs four reader goroutines, plus one writer per connection while it has data to write. One more
// goroutine monitors all connections. FORMAT.md specifies the wire format.
package peer
