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

// call is a request with one answer.
type call struct {
	typ     wire.Type
	req     wire.Message
	payload []byte
	// What the answer must be, and where it goes.
	want wire.Type
	resp wire.Message
	// again is how often the request may be sent again when its outcome is
	// unknown; always is without limit.
	again int
	// once: the broker recognizes the request, so that it may be sent again after a
	// connection broke, for an hour.
	once bool
	// final: a condition that does not hold will never do, also not for an earlier try that
	// may still arrive.
	final bool
	// waits: the broker may answer only when something happens.
	waits bool
	// cancel says that the broker is told when the caller gives up.
	cancel bool
	// level is what the broker has to know, see HelloResponse.
	level uint32
	// doing says what the call is, after "while". A frequent call has %s in it, which stands for topic.
	doing, topic string
	// unavailable, if not nil, is called with the time waited so far whenever a broker responds that it
	// cannot serve the call. An error from it ends the retries.
	unavailable func(waited time.Duration) error

	// unknown says that it was sent before, had no answer, and is not one that
	// changes nothing.
	unknown bool
	since   time.Time // that is so, if once
	// refusal is the last one of a broker that could not serve.
	refusal error
}

const always = -1

// longestRefusal is how long a broker waits for others before it refuses, at most.
const longestRefusal = 5 * time.Second

// do makes the call, again where that is safe, and gives the payload of its
// answer.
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
			// The broker has waited as well; but a long poll, for records.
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

// on makes the call once.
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

// mayRepeat says whether the call may be made again after it failed: it had no
// effect, or another one does no harm.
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
