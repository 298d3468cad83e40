// Package wire implements the encoding of the native protocol: the connection preface, the frames that follow
// it, and the protobuf messages inside them (package quirev1). Both the server and the client use it.
// docs/reference/native-protocol.md specifies the protocol for other languages.
//
// The package only encodes and decodes. The client and the server decide which messages are allowed when.
package wire
