package wire

import (
	"iter"
	"maps"
	"reflect"
	"time"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// Traits are the properties of a request that decide how clients, servers and coordinators treat it. The zero value is
// the cautious choice for an administrative request: it runs to completion, and is never sent twice.
type Traits struct {
	// Class is how the native server schedules the request.
	Class Class
	// Payload is set if raw bytes may follow the message.
	Payload bool
	// Paged is set if the response is a page of stored data. The server checks the read quota and reserves memory for the
	// page before it reads anything.
	Paged bool

	// Feature is the newest feature that the request uses. A client does not send the request to a broker without it,
	// which might ignore the newer fields and still report success. FeatureName, if not empty, names it in the error.
	Feature     feature.Feature
	FeatureName string
	// Retry is whether a client sends the request again after an attempt with an unknown outcome.
	Retry Retry
	// LongPoll is set if the broker may hold the request until an event occurs. Wait is the time for which the request
	// asks to be held if there is nothing to deliver.
	LongPoll bool
	Wait     time.Duration
	// Cancels is set if a client sends a Cancel frame when its caller stops waiting.
	Cancels bool

	// Mutates is set if the error of an interrupted attempt must report an unknown outcome, because the request changes
	// records, topics, nodes, groups or queues. Leases, sessions and the start of background work do not count.
	Mutates bool
	// SavesPosition is set for a heartbeat that commits a group's position. Unlike with Mutates, only the client reports
	// an unknown outcome, once it has given up retrying.
	SavesPosition bool
	// Creates is set if the request creates the group or queue that it names.
	Creates bool
	// Shards selects the shards of a queue that serve the request.
	Shards Shards
}

// Class is a way to schedule requests in the native server.
type Class uint8

const (
	// Administrative requests run on their own goroutines, a few at a time, and always to completion.
	Administrative Class = iota
	// Interruptible requests run on their own goroutines, and end early on a Cancel frame or a shutdown.
	Interruptible
	// Direct requests are started by the connection's reader, each with its own handler.
	Direct
)

// Retry is a client's policy after an attempt with an unknown outcome. An attempt that had no effect may always be retried.
type Retry uint8

const (
	// RetryNever returns the unknown outcome, because a second attempt could apply the request twice or fail because of the
	// first. A client may still retry a write to which it has given sequence numbers.
	RetryNever Retry = iota
	// RetryBounded retries a few times. The broker recognizes only recent duplicates.
	RetryBounded
	// RetryAlways retries without limit, because repeating the request is harmless.
	RetryAlways
	// RetryTransaction retries until the coordinator reports that it no longer knows the outcome.
	RetryTransaction
)

// Shards selects shards of a queue.
type Shards uint8

const (
	// FirstShard serves the request for the whole queue.
	FirstShard Shards = iota
	// AnyShard means that the broker routes the request to the shards that have its records.
	AnyShard
	// AllShards means that the first shard stores a change and then passes it to the others. The change may therefore take
	// effect although the request has timed out.
	AllShards
)

// Request is a row of the table of requests.
type Request struct {
	// Type is the request's frame type. Response is the frame type of a successful response, or 0 if there is none.
	Type, Response Type
	// Traits holds the defaults for this type of request. Class, Payload, Paged and Mutates never depend on the message;
	// for the other fields, use TraitsOf.
	Traits

	newRequest, newResponse func() Message
	refine                  func(Message, Traits) Traits
}

// Lookup returns the row for a frame type, or nil if clients may not send that type after the handshake.
func Lookup(t Type) *Request { return requests.byType[t] }

// RequestOf returns the row for a message, or nil if it is not a request. m may be a nil pointer.
func RequestOf(m Message) *Request { return requests.byMessage[reflect.TypeOf(m)] }

// Requests returns all rows, in no particular order.
func Requests() iter.Seq[*Request] { return maps.Values(requests.byType) }

// TraitsOf returns the traits of a message. They are zero if it is not a request, such as a message between nodes.
func TraitsOf(m Message) Traits {
	switch r := RequestOf(m); {
	case r == nil:
		return Traits{}
	case r.refine == nil:
		return r.Traits
	default:
		return r.refine(m, r.Traits)
	}
}

// typedRow is a row under construction. Its methods accept only functions of the row's message type.
type typedRow[Req Message] struct{ r *Request }

// row returns the row of a request with the given messages. The frame type of the response follows that of the request,
// except for a Delivery, which two requests share.
func row[Req, Res any, PReq pointer[Req], PRes pointer[Res]](t Type, traits Traits) typedRow[PReq] {
	r := &Request{Type: t, Response: t + 1, Traits: traits, newRequest: newMessage[Req, PReq], newResponse: newMessage[Res, PRes]}
	if _, ok := r.newResponse().(*quirev1.Delivery); ok {
		r.Response = TypeDelivery
	}
	return typedRow[PReq]{r}
}

// control returns the row of a frame that refers to a request in flight, and has no response of its own.
func control[Req any, PReq pointer[Req]](t Type) typedRow[PReq] {
	return typedRow[PReq]{&Request{Type: t, Traits: Traits{Class: Direct}, newRequest: newMessage[Req, PReq]}}
}

// refinedBy adds a function that adjusts the row's traits to the contents of a message.
func (t typedRow[Req]) refinedBy(refine func(Req, Traits) Traits) typedRow[Req] {
	t.r.refine = func(m Message, traits Traits) Traits { return refine(m.(Req), traits) }
	return t
}

func (t typedRow[Req]) request() *Request { return t.r }

// pointer is a pointer to the message struct M.
type pointer[M any] interface {
	*M
	Message
}

func newMessage[M any, P pointer[M]]() Message { return P(new(M)) }

// table holds the rows by frame type and by the Go type of their messages.
type table struct {
	byType    map[Type]*Request
	byMessage map[reflect.Type]*Request
}

func index(rows ...interface{ request() *Request }) table {
	t := table{map[Type]*Request{}, map[reflect.Type]*Request{}}
	for _, row := range rows {
		r := row.request()
		t.byType[r.Type], t.byMessage[reflect.TypeOf(r.newRequest())] = r, r
	}
	return t
}

// messages maps each frame type to a constructor for its message.
var messages = func() map[Type]func() Message {
	all := map[Type]func() Message{
		TypeHelloRequest: newMessage[quirev1.HelloRequest], TypeHelloResponse: newMessage[quirev1.HelloResponse],
		TypeError: newMessage[quirev1.Error], TypeBrokers: newMessage[quirev1.Brokers], TypeRoute: newMessage[quirev1.Route],
	}
	for r := range Requests() {
		if all[r.Type] = r.newRequest; r.Response != 0 {
			all[r.Response] = r.newResponse
		}
	}
	return all
}()
