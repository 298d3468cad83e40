package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// network is an in-memory network on which the test acts as the broker.
type network struct {
	t     *testing.T
	dials chan net.Conn
	// refuse, if set, returns the dial error for an address.
	refuse func(addr string) error
	// reach, if set, restricts dials to one address.
	reach atomic.Pointer[reach]
	// producer is the producer ID of the batches read by place.
	producer batch.ProducerID
	hello    *quirev1.HelloResponse
}

func newNetwork(t *testing.T) *network {
	return &network{
		t: t, dials: make(chan net.Conn, 16),
		hello: &quirev1.HelloResponse{Version: wire.Version, Broker: "test", MaxInFlight: 1024},
	}
}

func (n *network) dial(_ context.Context, _, addr string) (net.Conn, error) {
	if n.refuse != nil {
		if err := n.refuse(addr); err != nil {
			return nil, err
		}
	}
	if r := n.reach.Load(); r != nil && !r.try(addr) {
		return nil, errors.New("connection refused")
	}
	near, far := net.Pipe()
	n.dials <- far
	return near, nil
}

// client returns an unconnected client that is closed when the test ends.
func (n *network) client(opts ...Option) *Client {
	n.t.Helper()
	opts = append([]Option{WithDialer(n.dial), WithLazyDial()}, opts...)
	c, err := Dial(n.t.Context(), "broker:1", opts...)
	if err != nil {
		n.t.Fatal(err)
	}
	n.t.Cleanup(func() { _ = c.Close() })
	return c
}

// peer is the broker's end of one connection.
type peer struct {
	n  *network
	t  *testing.T
	nc net.Conn
	r  *wire.Reader
	// lenient allows the client to disconnect before it has read its responses.
	lenient bool

	last uint64 // ID of the last request read by place
}

// accept waits for a client and performs the handshake.
func (n *network) accept() *peer {
	n.t.Helper()
	p := &peer{n: n, t: n.t, nc: <-n.dials}
	p.r = wire.NewReader(p.nc, wire.MaxFrame)
	if err := p.r.ReadPreface(); err != nil {
		n.t.Fatal(err)
	}
	f := p.next(wire.TypeHelloRequest)
	p.send(wire.TypeHelloResponse, f.ID, n.hello)
	n.t.Cleanup(p.hangUp)
	return p
}

func (p *peer) hangUp() { _ = p.nc.Close() }

// next reads a frame and checks its type.
func (p *peer) next(want wire.Type) wire.Frame {
	p.t.Helper()
	f, err := p.r.Next()
	if err != nil {
		p.t.Fatalf("read %v: %v", want, err)
	}
	if f.Type != want {
		p.t.Fatalf("the client sent %v, want %v", f.Type, want)
	}
	f.Message = bytes.Clone(f.Message)
	return f
}

// ended checks that the client has closed the connection and sends nothing
// more.
func (p *peer) ended() {
	p.t.Helper()
	if f, err := p.r.Next(); !errors.Is(err, io.EOF) {
		p.t.Fatalf("client sent %v (%v), want EOF", f.Type, err)
	}
}

func (p *peer) send(typ wire.Type, id uint64, m wire.Message, payload ...[]byte) {
	p.t.Helper()
	bufs, err := wire.Encode(typ, id, m, payload...)
	if err != nil {
		p.t.Fatal(err)
	}
	if _, err := p.nc.Write(slices.Concat(bufs...)); err != nil && !p.lenient {
		p.t.Fatalf("send %v: %v", typ, err)
	}
}

func (p *peer) refuse(id uint64, code status.Code, message string) {
	p.t.Helper()
	p.send(wire.TypeError, id, &quirev1.Error{Code: string(code), Message: message})
}

// produce reads a produce request and returns its ID and record values.
func (p *peer) produce() (uint64, []string) {
	p.t.Helper()
	f := p.next(wire.TypeProduceRequest)
	return f.ID, values(p.t, f.Payload)
}

// place reads a produce request and describes its sequence numbers, prev and floor.
func (p *peer) place() string {
	p.t.Helper()
	f := p.next(wire.TypeProduceRequest)
	p.last = f.ID
	h, err := batch.ProducerOf(f.Payload)
	if err != nil {
		p.t.Fatal(err)
	}
	if p.n.producer == (batch.ProducerID{}) {
		p.n.producer = h.ID
	}
	if h.ID != p.n.producer {
		p.t.Fatalf("batch has producer ID %x, want %x as in earlier batches", h.ID, p.n.producer)
	}
	return fmt.Sprintf("%s after %d, settled %d", strings.Join(values(p.t, f.Payload), " "), h.Prev, h.Floor)
}

func (p *peer) ack(id uint64) {
	p.t.Helper()
	p.send(wire.TypeProduceResponse, id, &quirev1.ProduceResponse{AppendTimeUs: 1_000_000})
}

// fetch reads a fetch request.
func (p *peer) fetch() (uint64, *quirev1.FetchRequest) {
	p.t.Helper()
	f := p.next(wire.TypeFetchRequest)
	var m quirev1.FetchRequest
	if err := f.Unmarshal(&m); err != nil {
		p.t.Fatal(err)
	}
	return f.ID, &m
}

// subscribe reads a subscribe request, first serving any fetch that resolves its cursor.
func (p *peer) subscribe() (uint64, *quirev1.SubscribeRequest) {
	p.t.Helper()
	f := p.next(wire.TypeSubscribeRequest)
	var m quirev1.SubscribeRequest
	if err := f.Unmarshal(&m); err != nil {
		p.t.Fatal(err)
	}
	return f.ID, &m
}

func (p *peer) credit() (uint64, *quirev1.Credit) {
	p.t.Helper()
	f := p.next(wire.TypeCredit)
	var m quirev1.Credit
	if err := f.Unmarshal(&m); err != nil {
		p.t.Fatal(err)
	}
	return f.ID, &m
}

// deliver sends records with the given values, starting at offset base.
func (p *peer) deliver(id uint64, base int, vals ...string) {
	p.t.Helper()
	p.send(wire.TypeDelivery, id, deliveryFrom(base, vals...), stored(p.t, base, batch.None, vals...))
}

func deliveryFrom(base int, vals ...string) *quirev1.Delivery {
	size := len(stored(nil, base, batch.None, vals...))
	return &quirev1.Delivery{
		Slices: []*quirev1.Slice{{Size: uint32(size), Take: uint32(len(vals))}},
		Start:  tokenAt(base), Cursor: tokenAt(base + len(vals)),
	}
}

// atEnd responds to a fetch with an empty delivery.
func (p *peer) atEnd(id uint64, offset int) {
	p.t.Helper()
	p.send(wire.TypeDelivery, id, &quirev1.Delivery{Cursor: tokenAt(offset), AtEnd: true})
}

// tokenAt returns the cursor for an offset in a single-range topic.
func tokenAt(offset int) string {
	return cursors.Cursor{
		Topic: ident.TopicID{1},
		Entries: []cursors.Entry{{
			KeyRange: keyspace.Full(),
			Place:    cursors.Place{Range: 1, Epoch: 1, Offset: ident.Offset(offset)},
		}},
	}.Encode()
}

// offset is the inverse of tokenAt.
func offset(t *testing.T, token string) int {
	t.Helper()
	c, err := cursors.Decode(token)
	if err != nil {
		t.Fatalf("cursor %q: %v", token, err)
	}
	return int(c.Entries[0].Place.Offset)
}

// stored returns a batch in the broker's storage format.
func stored(t *testing.T, base int, comp batch.Compression, vals ...string) []byte {
	b := batch.NewBuilder(batch.Options{Compression: comp})
	for _, v := range vals {
		err := b.AddRecord(&record.Record{Key: []byte("k"), Value: []byte(v), Time: time.Unix(7, 0)})
		if err != nil && t != nil {
			t.Fatal(err)
		}
	}
	out := b.Finish()
	batch.Stamp{Epoch: 1, Base: ident.Offset(base), AppendTime: 9}.Apply(out)
	return out
}

// values returns the values of a batch's records.
func values(t *testing.T, b []byte) (vals []string) {
	t.Helper()
	var r batch.Reader
	if err := r.Reset(b); err != nil {
		t.Fatal(err)
	}
	for r.Next() {
		vals = append(vals, string(r.Record().Value))
	}
	return vals
}

func rec(value string) record.Record { return record.Record{Key: []byte("k"), Value: []byte(value)} }

func numbered(from, n int) (vals []string) {
	for i := range n {
		vals = append(vals, fmt.Sprint(from+i))
	}
	return vals
}

// wantCode checks the code of an error.
func wantCode(t *testing.T, err error, want status.Code) {
	t.Helper()
	if got := status.CodeOf(err); got != want {
		t.Fatalf("error %v has code %q, want %q", err, got, want)
	}
}

func want[T any](t *testing.T, got, want T) {
	t.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Fatalf("got %v, want %v", got, want)
	}
}
