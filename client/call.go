package client

import (
	"context"
	"errors"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/quirelog/quire/internal/wire"
	"github.com/quirelog/quire/status"
)

// call is a request with a single response, together with its retry policy and retry state.
type call struct {
	typ     wire.Type
	req     wire.Message
	payload []byte
	// want is the expected response type. The response is decoded into resp.
	want wire.Type
	resp wire.Message
	// retries is the number of retries allowed after an ambiguous failure, or unlimitedRetries.
	again int
	// idempotent indicates that the broker deduplicates the request, so it may be retried for up to retryTime
	// after a connection failure.
	once bool
	// conditionFinal indicates that a failed condition can never become true again, not even for an earlier
	// attempt that is still in transit.
	final bool
	// longPoll indicates that the broker may hold the request until an event occurs.
	waits bool
	// cancel makes the client send a Cancel frame when the caller's context is done.
	cancel bool
	// level is the feature level that the broker must support. See HelloResponse.
	level uint32
	// op describes the call in error messages, following the word "while". Frequent calls avoid a concatenation
	// by using %s, which is replaced by topic.
	doing, topic string
	// unavailable, if not nil, is called with the time waited so far whenever a broker responds that it
	// cannot serve the call. An error from it ends the retries.
	unavailable func(waited time.Duration) error

	// ambiguous indicates that an earlier attempt got no response and may have taken effect.
	unknown bool
	since   time.Time // time of the first ambiguous failure, if idempotent
	// lastRejection is the most recent error from a broker that was unable to serve the call.
	refusal error
}

const always = -1

// maxBrokerWait is the longest that a broker waits for its peers before it rejects a request.
const longestRefusal = 5 * time.Second

// do performs the call, retrying when that is safe, and returns the payload of the response.
func (c *Client) do(ctx context.Context, call call) ([]byte, error) {
	payload, err := c.tryAll(ctx, &call)
	if call.refusal != nil && errors.Is(err, context.DeadlineExceeded) {
		err = starved(err, call.refusal)
	}
	if call.unknown {
		err = afterUnknown(err)
	}
	return payload, err
}

func (c *Client) tryAll(ctx context.Context, call *call) ([]byte, error) {
	p, link := patienceOf(ctx), c.link
	if call.waits {
		var leave func()
		link, leave = c.waits.enter()
		defer leave()
	}
	for {
		cn, err := link.get(ctx, &p)
		if err != nil {
			return nil, err
		}
		began := time.Now()
		payload, err := call.on(ctx, cn)
		if err == nil {
			return payload, nil
		}
		c.throttle.note(err)
		if away(err) {
			// Time spent at the broker counts against the timeout. Cap it, since a long poll also waited for
			// records.
			p.waited += min(time.Since(began), longestRefusal)
		}
		_, broken := asBroken(err)
		if !broken && away(err) {
			call.refusal = err
			if call.unavailable != nil {
				if err := call.unavailable(p.waited); err != nil {
					return nil, err
				}
			}
		}
		if !call.mayRepeat(err) || !broken && !p.bear(ctx, err, c.cfg.reconnectTimeout) {
			return nil, outcome(err, call.again != always)
		}
	}
}

// roundTrip makes a single attempt on cn.
func (call *call) on(ctx context.Context, cn *conn) ([]byte, error) {
	if err := cn.knows(call.level); err != nil {
		return nil, err
	}
	proto.Reset(call.resp)
	r := cn.newReply(call.want, call.resp)
	id, err := cn.start(ctx, call.typ, call.req, call.payload, r)
	if err != nil {
		return nil, err
	}
	if cn.await(ctx, r) {
		return cn.take(r)
	}
	r.giveUp()
	if call.cancel {
		cn.cancel(id)
	}
	return nil, contextError(ctx, strings.Replace(call.doing, "%s", call.topic, 1))
}

// canRetry reports whether the call may be retried after err, either because the attempt had no effect or
// because a duplicate is acceptable. It updates the call's retry state.
func (call *call) mayRepeat(err error) bool {
	broken, is := asBroken(err)
	switch {
	case is && final(broken.cause):
		return false
	case !doubtful(err) || call.again == always:
		return true
	case call.once && status.CodeOf(err) != status.NoQuorum:
		if !call.unknown {
			call.unknown, call.since = true, time.Now()
		}
		return time.Since(call.since) < retryTime
	case call.again > 0:
		call.again--
		call.unknown = true
		return true
	}
	return false
}
