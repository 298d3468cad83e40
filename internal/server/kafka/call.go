package kafka

import (
	"context"
	"encoding/binary"
	"fmt"
	"math"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/network/eventloop"
	"github.com/quirelog/quire/internal/server/api"
)

// call is one request, from its header to its response.
type call struct {
	// ctx is canceled when the connection is closed. For a long poll, it is canceled as soon as the client leaves or the
	// server begins to shut down.
	ctx  context.Context
	srv  *Server
	conn *conn
	// session is nil only in requests that are allowed before the login.
	session *api.Session

	row           *request
	version       int16
	correlationID int32
	clientID      string

	// run completes the request and returns its response, or nil if it has none.
	run func() kmsg.Response
	// outcomes is set for a Produce request. The next request may then start before this one is answered.
	outcomes *outcomes
	// last closes the connection once the requests that have started are answered.
	last bool
	// answered is closed when a request that runs alone has been answered.
	answered chan struct{}

	requestMemory, responseMemory reservation
	// fetched, if not nil, is sent in place of the result of run. It refers to the pooled buffer, and to stored batches that are
	// valid until releaseRecords is called.
	fetched        *fetchResponse
	buffer         *[]byte
	releaseRecords func()
	// responseBytes estimates the size of the response.
	responseBytes int
	// response holds the bytes that remain to be sent, once the call is complete. It has taken over the pooled buffer frame.
	response wire.WriteBuffer
	frame    *[]byte
}

func newCall(c *conn) *call {
	return &call{
		ctx: c.open, srv: c.srv, conn: c, session: c.login.session,
		requestMemory: reservation{of: c.srv.memory.requests}, responseMemory: reservation{of: c.srv.memory.responses},
	}
}

// readHeader reads a request's header, and returns an empty request of its kind and version.
func (k *call) readHeader(in *frameReader) (kmsg.Request, error) {
	key := in.int16()
	k.version, k.correlationID, k.clientID = in.int16(), in.int32(), in.string()
	req := kmsg.RequestForKey(key)
	if in.err != nil {
		return nil, in.err
	}
	if req == nil {
		return nil, protocolError(fmt.Sprintf("unknown request key %d", key))
	}
	if k.row = k.srv.requests.lookup(kmsg.Key(key)); k.row.longPoll {
		k.ctx = k.conn.reading
	}
	req.SetVersion(k.version)
	in.flexible = req.IsFlexible()
	in.skipTags()
	return req, in.err
}

// complete runs the request and encodes its response, unless that has been done.
func (k *call) complete() {
	if k.run == nil {
		return
	}
	if resp := k.run(); resp != nil && !k.conn.halfClosed.Load() {
		k.encode(resp)
	}
	k.run = nil
}

func (k *call) encode(resp kmsg.Response) {
	k.frame = getBuffer(k.responseBytes)
	out := &k.response
	out.Buf = append(*k.frame, 0, 0, 0, 0)
	if k.row == nil { // a bare SASL token has no header
		out.Buf = kbin.AppendBytes(out.Buf[:0], resp.(*kmsg.SASLAuthenticateResponse).SASLAuthBytes)
		return
	}
	out.Buf = binary.BigEndian.AppendUint32(out.Buf, uint32(k.correlationID))
	// A client must be able to read the header of ApiVersions before it knows the server's versions.
	if resp.IsFlexible() && k.row.key != kmsg.ApiVersions {
		out.Buf = append(out.Buf, 0)
	}
	if k.fetched != nil {
		k.fetched.writeTo(out)
	} else {
		out.Buf = resp.AppendTo(out.Buf)
	}
	binary.BigEndian.PutUint32(out.Buf, uint32(out.Size()-4))
	*k.frame = out.Buf
}

// trySend sends as much of the response as it can without blocking, and reports whether nothing remains.
func (k *call) trySend(socket eventloop.TryWriter) bool {
	if k.response.Plain() && k.response.Size() > 0 {
		k.response.Drop(socket.TryWrite(k.response.Buf))
	}
	return k.response.Size() == 0
}

func (k *call) release() {
	for _, b := range []*[]byte{k.buffer, k.frame} {
		if b != nil {
			putBuffer(b)
		}
	}
	if k.releaseRecords != nil {
		k.releaseRecords()
	}
	k.requestMemory.shrink(0)
	k.responseMemory.shrink(0)
}

// reserveResponse waits until there is memory for a response of n bytes, unless that is small.
func (k *call) reserveResponse(n int) error {
	if n <= unreservedBytes {
		return nil
	}
	return k.responseMemory.resize(k.ctx, n)
}

// throttleMillis returns how long the client should wait for its quota. If it does not, its next request is delayed.
func (k *call) throttleMillis(use api.Use) int32 {
	return int32(min(k.session.Kafka().Debt(use).Milliseconds(), math.MaxInt32))
}

// clientAddress returns the client's network address.
func (k *call) clientAddress() string { return k.conn.nc.RemoteAddr().String() }
