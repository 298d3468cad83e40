package redis

import (
	"bytes"
	"cmp"
	"math"
	"strings"
	"sync/atomic"

	"github.com/quirelog/quire/internal/server/api"
)

func xlen(t *streamTxn) { t.out.int(int64(t.Len())) }

// parseBound parses one end of a range of stream IDs; the boolean argument is true for the lower end. "-" and
// "+" are the lowest and highest ID, and the prefix "(" makes the bound exclusive.
func parseBound(b []byte, from bool) (id api.RedisID, fault string) {
	switch string(b) {
	case "-":
		return api.RedisID{}, ""
	case "+":
		return api.MaxRedisID, ""
	}
	rest, open := bytes.CutPrefix(b, []byte{'('})
	seq := uint64(0)
	if !from {
		seq = math.MaxUint64
	}
	id, ok := api.ParseRedisID(rest, seq)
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

// rangeArgs holds an inclusive ID range and the number of entries requested from it.
type rangeArgs struct {
	from, to api.RedisID
	count    int64
}

func (r *rangeArgs) parseBounds(first, last []byte) (fault string) {
	var other string
	r.from, fault = parseBound(first, true)
	r.to, other = parseBound(last, false)
	return cmp.Or(fault, other)
}

// parseXRange parses XRANGE or XREVRANGE. The count is negative without COUNT.
func parseXRange(args [][]byte) (r rangeArgs, fault string) {
	first, last := args[2], args[3]
	if strings.EqualFold(string(args[0]), "xrevrange") {
		first, last = last, first
	}
	if fault = r.parseBounds(first, last); fault != "" {
		return r, fault
	}
	r.count = -1
	for i := 4; i < len(args); i += 2 {
		if !strings.EqualFold(string(args[i]), "count") || i+1 == len(args) {
			return r, errSyntax
		}
		count, ok := integer(args[i+1])
		if !ok {
			return r, errInteger
		}
		r.count = max(count, 0)
	}
	return r, ""
}

func xrange(t *streamTxn, r rangeArgs) {
	if r.count == 0 && t.Exists {
		t.out.nullArray()
		return
	}
	t.entries(r.from, r.to, r.count, t.call.command.name == "xrevrange")
}

// xreadArgs holds the parsed arguments and the progress of XREAD or XREADGROUP.
type xreadArgs struct {
	member         api.RedisMember
	grouped, noack bool
	count          int64
	block          int64 // timeout in milliseconds; 0 blocks forever, negative does not block
	waited         bool  // the first read found no entries and the command has blocked
	keys, ids      [][]byte
	// from holds, for each stream, the ID after which to read. It is nil for ">", and for "$" until that is
	// resolved.
	from []*api.RedisID
	// fromEnd marks the streams whose ID is $.
	fromEnd []bool
	// sizes holds the bytes read from each stream, and size their sum. The streams are read concurrently.
	sizes []int
	size  atomic.Int64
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
			r.member, r.grouped = api.RedisMember{Group: string(args[i+1]), Consumer: string(args[i+2])}, true
			i += 2
		case option == "noack":
			if !grouped {
				return nil, "ERR The NOACK option is only supported by XREADGROUP. You called XREAD instead."
			}
			r.noack = true
		case option == "streams" && more > 0:
			rest := args[i+1:]
			if len(rest)%2 != 0 && grouped {
				return nil, "ERR Unbalanced 'xreadgroup' list of streams: for each stream key an ID or '>' must be specified."
			}
			if len(rest)%2 != 0 {
				return nil, "ERR Unbalanced 'xread' list of streams: for each stream key an ID or '$' must be specified."
			}
			r.keys, r.ids = rest[:len(rest)/2], rest[len(rest)/2:]
			r.from, r.fromEnd = make([]*api.RedisID, len(r.keys)), make([]bool, len(r.keys))
			r.sizes = make([]int, len(r.keys))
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
			from, ok := api.ParseRedisID(id, 0)
			if !ok {
				return errStreamID
			}
			r.from[i] = &from
		}
	}
	return ""
}

// readStream returns the operation that reads the i-th stream. If there are no new entries, the operation
// writes no reply and sets streamOp.none, so that the command may block.
func (r *xreadArgs) readStream(i int) func(*streamTxn) {
	return func(t *streamTxn) {
		if r.grouped {
			r.readGroup(t, i)
			return
		}
		// The ID "$" means the stream's last ID when the command arrived. The first read may see a stale state
		// of the stream and be repeated, so look the ID up again on every attempt until the command has
		// blocked.
		if r.fromEnd[i] && !r.waited {
			last := t.Last
			r.from[i] = &last
		}
		r.readAfter(t, i, *r.from[i], r.count)
	}
}

// setSize records the size of the i-th stream's part of the reply, and returns the size of the whole reply.
func (r *xreadArgs) setSize(i, size int) int64 {
	grown := size - r.sizes[i]
	r.sizes[i] = size
	return r.size.Add(int64(grown))
}

// readAfter writes up to count entries of the i-th stream that follow an ID, and returns their IDs. Once the
// whole reply reaches replyPageBytes, each stream adds only one entry. Above maxStreamReplyBytes, it adds none.
func (r *xreadArgs) readAfter(t *streamTxn, i int, after api.RedisID, count int64) (list []api.RedisID) {
	if from, more := after.Next(); r.setSize(i, 0) <= maxStreamReplyBytes && more {
		t.Each(from, api.MaxRedisID, func(id api.RedisID, e *api.RedisEntry) bool {
			if len(list) > 0 && !t.hasMemoryFor(e) {
				return false
			}
			t.entry(id, e)
			list = append(list, id)
			return r.setSize(i, len(t.out.buf)) < replyPageBytes && int64(len(list)) != count && t.fault == nil
		})
	}
	if t.none = len(list) == 0; !t.none {
		t.out.insertArray(0, len(list))
	}
	return list
}

// findGroup returns the consumer group that XREADGROUP names, in the command's i-th stream. If there is none,
// it writes an error and returns nil.
func (r *xreadArgs) findGroup(t *streamTxn, i int) *api.RedisGroup {
	g := t.Group(r.member.Group)
	if g == nil {
		fault := "NOGROUP No such key '" + string(r.keys[i]) + "' or consumer group '" + r.member.Group + "' in XREADGROUP with GROUP option"
		if r.waited && !t.Exists {
			fault += ": the stream key no longer exists"
		}
		t.out.fail(fault)
	}
	return g
}

// admitGroup returns the group like findGroup. It also rejects a read that would add to a pending list at its limit.
func (r *xreadArgs) admitGroup(t *streamTxn, i int) *api.RedisGroup {
	g := r.findGroup(t, i)
	if g != nil && r.from[i] == nil && !r.noack && t.rejected(t.CheckPendingLimit(g)) {
		return nil
	}
	return g
}

// checkGroup returns an operation that checks whether XREADGROUP could read the command's i-th stream, without
// reading it.
func (r *xreadArgs) checkGroup(i int) func(*streamTxn) {
	return func(t *streamTxn) { t.none = r.admitGroup(t, i) != nil }
}

// readGroup implements XREADGROUP for the i-th stream. With the ID ">" it delivers new entries; with any other
// ID it redelivers the consumer's pending entries after that ID.
func (r *xreadArgs) readGroup(t *streamTxn, i int) {
	g := r.admitGroup(t, i)
	if g == nil {
		return
	}
	if r.from[i] != nil {
		r.readPending(t, i)
		return
	}
	list := r.readAfter(t, i, g.Last, min(cmp.Or(r.count, api.MaxRedisDelivered), api.MaxRedisDelivered))
	if t.fault == nil {
		t.Deliver(r.member, list, r.noack)
	}
}

// readPending writes the consumer's unacknowledged entries of the i-th stream, including those deleted from the stream.
func (r *xreadArgs) readPending(t *streamTxn, i int) {
	n, full := 0, r.setSize(i, 0) > maxStreamReplyBytes
	claims := t.SelectPending(r.member, *r.from[i], func(id api.RedisID, e *api.RedisEntry) (taken, more bool) {
		// The reply has no room for this entry. Fail, because an empty list would tell the client that no entries are
		// pending.
		if full {
			t.fault = errStreamReplyTooLarge
		}
		if n > 0 && !t.hasMemoryFor(e) {
			return false, false
		}
		t.entry(id, e)
		n++
		return true, r.setSize(i, len(t.out.buf)) < replyPageBytes && int64(n) != r.count && t.fault == nil
	})
	if t.out.insertArray(0, n); t.fault == nil {
		t.Redeliver(r.member, claims)
	}
}
