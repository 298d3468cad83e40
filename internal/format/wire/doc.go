// Package wire implements the encoding of the native protocol: the connection preface, the frames that follow
// it, and the protobuf messages inside them (package quirev1). Both the server and the client use it.
// docs/reference/native-protocol.md specifies the protocol for other languages.
//
// Each request has one row in the table in requests.go, which the client, the native server and the coordinator all
// read: how it is scheduled and retried, which feature it needs, and what it changes or creates. See [Traits]. The
// package does no I/O beyond reading frames; the client and the server decide which messages are allowed when.
package wire
