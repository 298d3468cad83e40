package client

import (
	"context"
	"errors"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/status"
)

// call is a request with a single response, together with its retry state. Create it with newCall.
type call struct {
	req     wire.Message
	payload []byte
	// resp receives the response.
	resp wire.Message
	// row and traits describe req.
	row    *wire.Request
	traits wire.Traits
	// to selects the broker for the call.
	to destination
	// retries is the number of retries that remain after an ambiguous failure, if they are limited.
	retries int
	// idempotent indicates that the broker deduplicates the request, so it may be retried for up to retryTime
	// after a connection failure.
	idempotent bool
	// conditionFinal indicates that once the condition of this conditional write has failed, it can never hold
	// again. An earlier attempt that is still in transit therefore cannot succeed later.
	conditionFinal bool
	// op describes the call in error messages, for example "opening a producer". Any %s in it is replaced by
	// topic when an error is built, so that successful calls do not pay for formatting.
	op, topic string
	// unavailable, if not nil, is called with the time waited so far whenever a broker responds that it
	// cannot serve the call. An error from it ends the retries.
	unavailable func(waited time.Duration) error

	// ambiguous indicates that an earlier attempt got no response and may have taken effect.
	ambiguous bool
	since     time.Time // time of the first ambiguous failure, if idempotent
	// lastRejection is the most recent error from a broker that was unable to serve the call.
	lastRejection error
}

// boundedRetries is the number of retries for an ack, nack or similar request whose outcome is unknown.
const boundedRetries = 10

// newCall returns a call for req, which must be complete, because its fields can decide the call's traits.
func newCall(req, resp wire.Message, op string) call {
	c := call{req: req, resp: resp, row: wire.RequestOf(req), traits: wire.TraitsOf(req), op: op}
	if c.traits.Retry == wire.RetryBounded {
		c.retries = boundedRetries
	}
	if subject, ok := wire.SubjectOf(req); ok {
		c.to.subject = subject
		if keyed, ok := req.(interface{ GetKey() []byte }); ok {
			c.to.at = keyspace.PositionOf(keyed.GetKey())
		}
	}
	return c
}

// repeatable reports whether repeating the call is harmless.
func (call *call) repeatable() bool { return call.traits.Retry == wire.RetryAlways }

// survivesDisconnect reports whether the call would be retried if its connection failed after it was sent.
func (call *call) survivesDisconnect() bool {
	return call.repeatable() || call.idempotent || call.retries > 0 || call.traits.Retry == wire.RetryTransaction
}

// request performs a call that has no payload in either direction.
func (c *Client) request(ctx context.Context, req, resp wire.Message, op string) error {
	_, err := c.do(ctx, newCall(req, resp, op))
	if err == nil {
		wire.Received(ctx, resp)
	}
	return err
}

// maxBrokerWait is the longest that a broker waits for its peers before it rejects a request.
const maxBrokerWait = 5 * time.Second

// do performs the call, retrying when that is safe, and returns the payload of the response.
func (c *Client) do(ctx context.Context, call call) ([]byte, error) {
	payload, err := c.doWithRetries(ctx, &call)
	c.router.noteChange(call.req)
	if call.lastRejection != nil && errors.Is(err, context.DeadlineExceeded) {
		switch call.row.Type {
		case wire.TypeFetchRequest, wire.TypeReadBackwardRequest, wire.TypeClaimRequest:
			err = explainReadTimeout(err, call.lastRejection)
		default:
			err = explainTimeout(err, call.lastRejection)
		}
	}
	// For a write that is safe to repeat, the response to the retry is the result. Only an outage leaves it unknown.
	if call.ambiguous && (!call.repeatable() || status.CodeOf(err) == status.Unavailable) {
		err = afterUnknown(err)
	}
	return payload, err
}

func (c *Client) doWithRetries(ctx context.Context, call *call) ([]byte, error) {
	p, link := newRetryState(ctx), c.link
	if call.traits.LongPoll {
		var leave func()
		link, leave = c.longPolls.acquire()
		defer leave()
	}
	for {
		cn, err := link.get(ctx, &p)
		if err != nil {
			return nil, err
		}
		began := time.Now()
		payload, err := c.attempt(ctx, call, cn)
		if err == nil {
			return payload, nil
		}
		c.throttle.note(err)
		if isUnavailable(err) {
			// Time spent at the broker counts against the reconnect timeout. Count at most maxBrokerWait,
			// because a long poll also spent time waiting for records.
			p.waited += min(time.Since(began), maxBrokerWait)
		}
		_, broken := asBroken(err)
		if !broken && isUnavailable(err) {
			call.lastRejection = err
			if call.unavailable != nil {
				if err := call.unavailable(p.waited); err != nil {
					return nil, err
				}
			}
		}
		if !call.canRetry(err) || !broken && !p.wait(ctx, err, c.cfg.reconnectTimeout) {
			return nil, outcome(err, !call.repeatable())
		}
	}
}

// attempt makes a single attempt, on a route if there is one for the call, and otherwise on main.
func (c *Client) attempt(ctx context.Context, call *call, main *conn) ([]byte, error) {
	cn := c.router.pick(main, call.to)
	if cn != main && call.traits.LongPoll {
		defer cn.longPolls.Add(-1)
		if cn.longPolls.Add(1) > maxLongPolls {
			cn = main
		}
	}
	payload, err := call.roundTrip(ctx, cn)
	if err != nil {
		c.router.noteFailure(cn, err)
	}
	return payload, err
}

// roundTrip makes a single attempt on cn.
func (call *call) roundTrip(ctx context.Context, cn *conn) ([]byte, error) {
	if err := cn.require(call.traits.Feature); err != nil {
		if call.traits.FeatureName != "" {
			err = status.New(status.NotSupported, "broker at %s is too old to support %s: upgrade it", cn.dialedAddr(), call.traits.FeatureName)
		}
		return nil, err
	}
	proto.Reset(call.resp)
	r := cn.newReply(call.row.Response, call.resp)
	r.once = !call.survivesDisconnect()
	id, err := cn.start(ctx, call.row.Type, call.req, call.payload, r)
	if err != nil {
		return nil, err
	}
	if call.traits.LongPoll || call.row.Type == wire.TypeClaimRequest { // a claim that does not wait leases jobs too
		ctx = responseContext(ctx)
	}
	if cn.await(ctx, r) {
		return cn.takeResult(r)
	}
	r.abandon()
	if call.traits.Cancels {
		cn.cancel(id)
	}
	return nil, contextError(ctx, strings.Replace(call.op, "%s", call.topic, 1))
}

// canRetry reports whether the call may be retried after err, either because the attempt had no effect or
// because a duplicate is acceptable. It updates the call's retry state.
func (call *call) canRetry(err error) bool {
	broken, is := asBroken(err)
	if call.repeatable() && isAmbiguous(err) && (call.traits.Mutates || call.traits.SavesPosition) {
		call.ambiguous = true
	}
	switch {
	case call.traits.Retry == wire.RetryTransaction:
		return call.canRetryCommit(err)
	case is && isPermanent(broken.cause):
		return false
	case !isAmbiguous(err) || call.repeatable():
		return true
	case call.idempotent && status.CodeOf(err) != status.NoQuorum:
		if !call.ambiguous {
			call.ambiguous, call.since = true, time.Now()
		}
		return time.Since(call.since) < retryTime
	case call.retries > 0:
		call.retries--
		call.ambiguous = true
		return true
	}
	return false
}
