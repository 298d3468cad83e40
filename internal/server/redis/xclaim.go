package redis

import (
	"math"
	"slices"
	"strings"

	"github.com/quirelog/quire/internal/server/api"
)

// claimArgs holds the parsed arguments of XCLAIM or XAUTOCLAIM.
type claimArgs struct {
	group, consumer string
	idle            int64
	force, justID   bool
	// delivered is the delivery time to set on claimed entries. retries is the delivery count to set on them,
	// or negative if the command has no RETRYCOUNT option.
	delivered, retries int64
	last               api.RedisID
	// from and count are the start and the size of the scan of XAUTOCLAIM.
	from  api.RedisID
	count int64
}

// claimer collects the changes of one claim command. They are emitted at the end, so that a command that
// fails has no effect.
type claimer struct {
	claimArgs
	t *streamTxn
	g *api.RedisGroup
	// gone lists the pending entries that have been deleted from the stream. counts holds the new delivery
	// count of each claimed entry.
	gone   []api.RedisID
	claims []api.RedisClaim
	counts map[api.RedisID]int64
}

// claim claims an entry and writes it to the reply, unless it is not pending or not idle for long enough.
func (c *claimer) claim(id api.RedisID) {
	e, p := c.t.Entry(id), c.g.Pending(id)
	if count, again := c.counts[id]; again {
		p = &api.RedisPending{Delivered: c.delivered, Count: count}
	}
	switch {
	case e == nil && p != nil:
		c.gone = append(c.gone, id)
		return
	case e == nil, p == nil && !c.force, p != nil && max(c.t.now-p.Delivered, 0) < c.idle:
		return
	}
	count := int64(1) // the delivery count if FORCE makes the entry pending
	if p != nil {
		count = p.Count
	}
	if c.retries >= 0 {
		count = c.retries
	} else if !c.justID {
		count++
	}
	if c.counts == nil {
		c.counts = map[api.RedisID]int64{}
	}
	c.claims, c.counts[id] = append(c.claims, api.RedisClaim{ID: id, Count: count}), count
	if c.justID {
		c.t.out.id(id)
	} else {
		c.t.entry(id, e)
	}
}

// finish completes the array of claimed entries and emits the changes.
func (c *claimer) finish() {
	t := c.t
	if !t.fits() {
		return
	}
	t.out.insertArray(0, len(c.claims))
	if c.last.Compare(c.g.Last) > 0 {
		t.emit(api.SetGroupEvent(c.group, c.last, c.g.Read))
	}
	if len(c.gone) > 0 {
		t.emit(api.AcknowledgeEvent(c.group, c.gone))
	}
	if len(c.claims) == 0 {
		t.touchConsumer(c.g, c.group, c.consumer)
		return
	}
	t.emit(api.ActivateEvent(c.group, c.consumer, t.now))
	t.emit(api.AssignEvent(c.group, c.consumer, c.delivered, c.claims))
}

func xclaim(t *streamTxn) {
	args := t.call.args
	c := claimer{t: t, claimArgs: claimArgs{group: string(args[2]), consumer: string(args[3]), retries: -1, delivered: t.now}}
	if c.g = t.requireGroup(c.group); c.g == nil {
		return
	}
	var ok bool
	if c.idle, ok = integer(args[4]); !ok {
		t.out.fail("ERR Invalid min-idle-time argument for XCLAIM")
		return
	}
	var list []api.RedisID
	for args = args[5:]; len(args) > 0; args = args[1:] {
		id, ok := api.ParseRedisID(args[0], 0)
		if !ok {
			break
		}
		list = append(list, id)
	}
	if fault := c.options(args, t.now); fault != "" {
		t.out.fail(fault)
		return
	}
	for i := 0; i < len(list) && t.fits(); i++ {
		c.claim(list[i])
	}
	c.finish()
}

func (c *claimArgs) options(args [][]byte, now int64) (fault string) {
	for i := 0; i < len(args); i++ {
		option, more, ok := strings.ToLower(string(args[i])), i+1 < len(args), true
		switch {
		case option == "force":
			c.force = true
			continue
		case option == "justid":
			c.justID = true
			continue
		case !more:
			return "ERR Unrecognized XCLAIM option '" + string(args[i]) + "'"
		}
		i++
		n := int64(0)
		switch option {
		case "idle":
			if n, ok = integer(args[i]); !ok {
				return "ERR Invalid IDLE option argument for XCLAIM"
			}
			c.delivered = now - n
		case "time":
			if n, ok = integer(args[i]); !ok {
				return "ERR Invalid TIME option argument for XCLAIM"
			}
			c.delivered = n
		case "retrycount":
			if n, ok = integer(args[i]); !ok {
				return "ERR Invalid RETRYCOUNT option argument for XCLAIM"
			}
			c.retries = n
		case "lastid":
			if c.last, ok = api.ParseRedisID(args[i], 0); !ok {
				return errStreamID
			}
		default:
			return "ERR Unrecognized XCLAIM option '" + string(args[i-1]) + "'"
		}
	}
	if c.delivered < 0 || c.delivered > now {
		c.delivered = now
	}
	return ""
}

func parseXAutoClaim(args [][]byte) (c claimArgs, fault string) {
	c = claimArgs{group: string(args[2]), consumer: string(args[3]), retries: -1, count: 100}
	var ok bool
	if c.idle, ok = integer(args[4]); !ok {
		return c, "ERR Invalid min-idle-time argument for XAUTOCLAIM"
	}
	if c.from, fault = parseBound(args[5], true); fault != "" {
		return c, fault
	}
	for i := 6; i < len(args); i++ {
		switch option := strings.ToLower(string(args[i])); {
		case option == "count" && i+1 < len(args):
			i++
			if c.count, ok = integer(args[i]); !ok || c.count < 1 || c.count > math.MaxInt64/16 {
				return c, "ERR COUNT must be > 0"
			}
		case option == "justid":
			c.justID = true
		default:
			return c, errSyntax
		}
	}
	return c, ""
}

// xautoclaim implements XAUTOCLAIM. It examines up to ten times COUNT pending entries. It stops early, and
// returns the cursor from which to continue, once the reply reaches replyPageBytes or maxDelivered entries, or the
// server has no memory for more.
func xautoclaim(t *streamTxn, a claimArgs) {
	c := claimer{t: t, claimArgs: a, g: t.requireGroup(a.group)}
	if c.delivered = t.now; c.g == nil {
		return
	}
	var next api.RedisID
	attempts, count := 10*c.count, int(min(c.count, maxDelivered))
	c.g.EachPending(c.from, api.MaxRedisID, func(id api.RedisID, _ *api.RedisPending) bool {
		full := len(t.out.buf) >= replyPageBytes || len(c.claims)+len(c.gone) == count
		if attempts == 0 || full || t.fault != nil || len(c.claims) > 0 && !c.justID && !t.hasMemoryFor(t.Entry(id)) {
			next = id
			return false
		}
		attempts--
		c.claim(id)
		return true
	})
	c.finish()
	var head reply
	head.array(3)
	head.id(next)
	t.out.buf = slices.Insert(t.out.buf, 0, head.buf...)
	t.out.array(len(c.gone))
	for _, id := range c.gone {
		t.out.id(id)
	}
}
