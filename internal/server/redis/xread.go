package redis

import (
	"bytes"
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/quirelog/quire/internal/state/redisstream"
	"github.com/quirelog/quire/status"
)

// entry writes an entry with its fields.
func (t *streamTxn) entry(id redisstream.ID, e *redisstream.Entry) {
	if t.fault != nil {
		return // the reply will be the error, and each further read could wait for its timeout
	}
	t.out.array(2)
	t.out.id(id)
	t.out.buf = append(t.out.buf, t.fields(e)...)
}

// maxReplyBytes limits the total size of the entries in one reply.
const maxReplyBytes = 64 << 20

// entries writes up to count entries of an inclusive ID range and returns how many it wrote. A count of 0 means
// no limit.
func (t *streamTxn) entries(from, to redisstream.ID, count int64, back bool) (n int64) {
	if count <= 0 {
		count = math.MaxInt64
	}
	// The array length precedes the entries, so collect them in a separate buffer.
	list := reply{resp3: t.out.resp3}
	out := t.out
	t.out = &list
	each := t.Each
	if back {
		each = t.EachReverse
	}
	if from.Compare(to) <= 0 {
		each(from, to, func(id redisstream.ID, e *redisstream.Entry) bool {
			t.entry(id, e)
			if n++; len(list.buf) > maxReplyBytes {
				t.fault = status.New(status.InvalidArgument, "reply exceeds the limit of %d MiB: request fewer entries with COUNT", maxReplyBytes>>20)
			}
			return n < count && t.fault == nil
		})
	}
	t.out = out
	out.array(int(n))
	out.buf = append(out.buf, list.buf...)
	return n
}

func xlen(t *streamTxn) { t.out.int(int64(t.Len())) }

// parseBound parses the start (if from is set) or end of an ID range. "-" and "+" are the lowest and highest
// ID, and the prefix "(" makes the bound exclusive.
func parseBound(b []byte, from bool) (id redisstream.ID, fault string) {
	switch string(b) {
	case "-":
		return redisstream.ID{}, ""
	case "+":
		return redisstream.MaxID, ""
	}
	rest, open := bytes.CutPrefix(b, []byte{'('})
	seq := uint64(0)
	if !from {
		seq = math.MaxUint64
	}
	id, ok := redisstream.ParseID(rest, seq)
	if !ok {
		return id, errStreamID
	}
	if open && from {
		if id, ok = id.Next(); !ok {
			return id, "ERR invalid start ID for the interval"
		}
	} else if open {
		if id, ok = id.Before(); !ok {
			return id, "ERR invalid end ID for the interval"
		}
	}
	return id, ""
}

func xrange(back bool) func(*streamTxn) {
	return func(t *streamTxn) {
		args := t.call.args
		first, last := args[2], args[3]
		if back {
			first, last = last, first
		}
		from, fault := parseBound(first, true)
		to, other := parseBound(last, false)
		if fault = cmp.Or(fault, other); fault != "" {
			t.out.fail(fault)
			return
		}
		count := int64(-1)
		for i := 4; i < len(args); i += 2 {
			ok := strings.EqualFold(string(args[i]), "count") && i+1 < len(args)
			if !ok {
				t.out.fail(errSyntax)
				return
			}
			if count, ok = integer(args[i+1]); !ok {
				t.out.fail(errInteger)
				return
			}
			count = max(count, 0)
		}
		if count == 0 {
			t.out.nullArray()
			return
		}
		t.entries(from, to, count, back)
	}
}

// xreadArgs holds the parsed arguments and the progress of XREAD or XREADGROUP.
type xreadArgs struct {
	group, consumer string
	grouped, noack  bool
	count           int64
	block           int64 // timeout in milliseconds; 0 blocks forever, negative does not block
	waited          bool  // the first read found no entries and the command has blocked
	keys, ids       [][]byte
	// from holds, for each stream, the ID after which to read. It is nil for ">", and for "$" until that is
	// resolved.
	from []*redisstream.ID
	// fromEnd marks the streams whose ID is $.
	fromEnd []bool
}

func parseXRead(args [][]byte, grouped bool) (r *xreadArgs, fault string) {
	r = &xreadArgs{block: -1}
	i := 1
	for ; i < len(args); i++ {
		more, ok := len(args)-i-1, true
		switch option := strings.ToLower(string(args[i])); {
		case option == "block" && more > 0:
			i++
			if r.block, ok = integer(args[i]); !ok {
				return nil, "ERR timeout is not an integer or out of range"
			}
			if r.block < 0 {
				return nil, "ERR timeout is negative"
			}
		case option == "count" && more > 0:
			i++
			if r.count, ok = integer(args[i]); !ok {
				return nil, errInteger
			}
			r.count = max(r.count, 0)
		case option == "group" && more > 1:
			if !grouped {
				return nil, "ERR The GROUP option is only supported by XREADGROUP. You called XREAD instead."
			}
			r.group, r.consumer, r.grouped = string(args[i+1]), string(args[i+2]), true
			i += 2
		case option == "noack":
			if !grouped {
				return nil, "ERR The NOACK option is only supported by XREADGROUP. You called XREAD instead."
			}
			r.noack = true
		case option == "streams" && more > 0:
			rest := args[i+1:]
			if len(rest)%2 != 0 {
				return nil, "ERR Unbalanced XREAD list of streams: for each stream key an ID or '$' must be specified."
			}
			r.keys, r.ids = rest[:len(rest)/2], rest[len(rest)/2:]
			r.from, r.fromEnd = make([]*redisstream.ID, len(r.keys)), make([]bool, len(r.keys))
			if grouped && !r.grouped {
				return nil, "ERR Missing GROUP option for XREADGROUP"
			}
			return r, r.parseIDs()
		default:
			return nil, errSyntax
		}
	}
	return nil, errSyntax
}

// parseIDs validates the ID arguments and parses those that do not depend on the stream's state.
func (r *xreadArgs) parseIDs() (fault string) {
	for i, id := range r.ids {
		switch string(id) {
		case "$":
			if r.grouped {
				return "ERR The $ ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer " +
					"by specifying a proper ID, or use the > ID to get new messages. The $ ID would just return an empty result set."
			}
			r.fromEnd[i] = true
		case ">":
			if !r.grouped {
				return "ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option."
			}
		default:
			from, ok := redisstream.ParseID(id, 0)
			if !ok {
				return errStreamID
			}
			r.from[i] = &from
		}
	}
	return ""
}

// readStream returns the operation that reads the i-th stream. If there are no new entries, it sets none and
// writes no reply.
func (r *xreadArgs) readStream(i int) func(*streamTxn) {
	return func(t *streamTxn) {
		if r.grouped {
			r.readGroup(t, i)
			return
		}
		// $ is the last ID when the command arrived. The first read may run on a stale state and be repeated,
		// so every run before the command blocks resolves it again.
		if r.fromEnd[i] && !r.waited {
			last := t.Last
			r.from[i] = &last
		}
		from, more := r.from[i].Next()
		if t.none = !more || t.Last.Compare(from) < 0 || t.Len() == 0; t.none {
			return
		}
		if t.entries(from, redisstream.MaxID, r.count, false) == 0 {
			t.none, t.out.buf = true, t.out.buf[:0]
		}
	}
}

// findGroup returns the group in stream number i. If there is none, it writes an error and returns nil.
func (r *xreadArgs) findGroup(t *streamTxn, i int) *redisstream.Group {
	g := t.Group(r.group)
	switch {
	case g == nil && r.waited && !t.Exists:
		t.out.fail("UNBLOCKED the stream key no longer exists")
	case g == nil:
		t.out.fail("NOGROUP No such key '" + string(r.keys[i]) + "' or consumer group '" + r.group + "' in XREADGROUP with GROUP option")
	}
	return g
}

// checkGroup returns an operation that only checks that stream number i has the group.
func (r *xreadArgs) checkGroup(i int) func(*streamTxn) {
	return func(t *streamTxn) { t.none = r.findGroup(t, i) != nil }
}

// readGroup implements XREADGROUP for the i-th stream. With the ID ">" it delivers new entries; with any other
// ID it redelivers the consumer's pending entries after that ID.
func (r *xreadArgs) readGroup(t *streamTxn, i int) {
	g := r.findGroup(t, i)
	if g == nil {
		return
	}
	if r.from[i] != nil {
		r.readPending(t, g, *r.from[i])
		return
	}
	var list []redisstream.ID
	from, more := g.Last.Next()
	out, entries := t.out, reply{resp3: t.out.resp3}
	if t.out = &entries; more {
		t.Each(from, redisstream.MaxID, func(id redisstream.ID, e *redisstream.Entry) bool {
			t.entry(id, e)
			list = append(list, id)
			return int64(len(list)) != r.count && len(list) < maxDelivered && len(entries.buf) < maxReplyBytes/4 && t.fault == nil
		})
	}
	t.out = out
	if t.none = len(list) == 0; t.none {
		t.touchConsumer(g, r.group, r.consumer)
		return
	}
	out.array(len(list))
	out.buf = append(out.buf, entries.buf...)
	if t.fault == nil {
		t.emit(redisstream.Deliver(r.group, r.consumer, t.now, list, !r.noack))
	}
}

// maxDelivered limits the entries delivered to a consumer at once, so that their IDs fit into one record. Fewer
// are delivered if the entries are large.
const maxDelivered = 10_000

// touchConsumer updates a consumer's last-seen time in memory, or creates the consumer if it does not exist.
func (t *streamTxn) touchConsumer(g *redisstream.Group, group, consumer string) {
	if c := g.Consumer(consumer); c != nil {
		c.Seen = t.now
		return
	}
	t.emit(redisstream.AddConsumer(group, consumer, t.now))
}

// readPending writes the consumer's unacknowledged entries after an ID, including those deleted from the
// stream. As in Redis, this counts as another delivery of each entry that still exists.
func (r *xreadArgs) readPending(t *streamTxn, g *redisstream.Group, after redisstream.ID) {
	var list []redisstream.ID
	if from, more := after.Next(); more {
		g.EachPending(from, redisstream.MaxID, func(id redisstream.ID, p *redisstream.Pending) bool {
			if p.Consumer == r.consumer {
				list = append(list, id)
			}
			return r.count == 0 || int64(len(list)) < r.count
		})
	}
	t.out.array(len(list))
	var claims []redisstream.Claim
	for _, id := range list {
		if e := t.Entry(id); e != nil {
			t.entry(id, e)
			claims = append(claims, redisstream.Claim{ID: id, Count: g.Pending(id).Count + 1})
			continue
		}
		t.out.array(2)
		t.out.id(id)
		t.out.nullArray()
	}
	if t.fault != nil {
		return
	}
	t.touchConsumer(g, r.group, r.consumer)
	for part := range slices.Chunk(claims, maxDelivered) {
		t.emit(redisstream.Assign(r.group, r.consumer, t.now, part))
	}
}
