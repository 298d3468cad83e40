package redis

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/quirelog/quire/internal/state/redisstream"
)

// streamCommands returns the commands that operate on streams.
func streamCommands() []command {
	one := func(name string, arity int, does action, run func(*streamTxn)) command {
		return command{name: name, arity: arity, access: does, first: 1, last: 1, step: 1, stream: run}
	}
	second := func(name string, arity int, does action, run func(*streamTxn)) command {
		return command{name: name, arity: arity, access: does, first: 2, last: 2, step: 1, stream: run}
	}
	return []command{
		one("xadd", -5, writes, xadd),
		one("xlen", 2, reads, xlen),
		one("xrange", -4, reads, xrange(false)),
		one("xrevrange", -4, reads, xrange(true)),
		one("xtrim", -4, writes, xtrim),
		one("xdel", -3, writes, xdel),
		one("xsetid", -3, writes, xsetid),
		one("xack", -4, writes, xack),
		one("xpending", -3, reads, xpending),
		one("xclaim", -6, writes, xclaim).revealing(always),
		one("xautoclaim", -6, writes, xautoclaim).revealing(always),
		second("xgroup", -3, writes, xgroup),
		second("xinfo", -3, reads, xinfo),
		{name: "xread", arity: -4, access: reads, run: xreadCommand(false)},
		{name: "xreadgroup", arity: -7, access: writes, reveals: always, run: xreadCommand(true)},
	}
}

func number(n int64) []byte { return strconv.AppendInt(nil, n, 10) }

func consumersOf(g *redisstream.Group) []string { return slices.Sorted(maps.Keys(g.Consumers())) }

func xinfo(t *streamTxn) {
	args := t.call.args
	sub := strings.ToLower(string(args[1]))
	known := sub == "stream" || sub == "groups" && len(args) == 3 || sub == "consumers" && len(args) == 4
	switch {
	case !known:
		t.out.fail("ERR unknown subcommand or wrong number of arguments for '" + string(args[1]) + "'. Try XINFO HELP.")
	case !t.Exists:
		t.out.fail(errNoSuchKey)
	case sub == "groups":
		t.groups()
	case sub == "consumers":
		t.consumers(string(args[3]))
	case len(args) == 3:
		t.out.mapHeader(10)
		t.writeSummary()
		t.out.intField("groups", int64(len(t.Groups())))
		t.out.text("first-entry")
		t.writeFirstEntry(t.Each)
		t.out.text("last-entry")
		t.writeFirstEntry(t.EachReverse)
	default:
		t.writeFullInfo(args[3:])
	}
}

// writeSummary writes the first seven fields of XINFO STREAM. Clients expect the size of the radix tree in
// which Redis stores a stream, so it is simulated with 100 entries per node.
func (t *streamTxn) writeSummary() {
	r := t.out
	r.intField("length", int64(t.Len()))
	nodes := int64(t.Len()+99) / 100
	r.intField("radix-tree-keys", nodes)
	r.intField("radix-tree-nodes", nodes+1)
	r.text("last-generated-id")
	r.id(t.Last)
	r.text("max-deleted-entry-id")
	r.id(t.Deleted)
	r.intField("entries-added", int64(t.Added))
	r.text("recorded-first-entry-id")
	r.id(t.First())
}

// writeFirstEntry writes the first entry that the iterator yields, or null if the stream is empty.
func (t *streamTxn) writeFirstEntry(each func(from, to redisstream.ID, f func(redisstream.ID, *redisstream.Entry) bool)) {
	found := false
	each(redisstream.ID{}, redisstream.MaxID, func(id redisstream.ID, e *redisstream.Entry) bool {
		t.entry(id, e)
		found = true
		return false
	})
	if !found {
		t.out.null()
	}
}

func (t *streamTxn) writeIntOrNull(n int64) {
	if n < 0 {
		t.out.null()
		return
	}
	t.out.int(n)
}

// writeProgress writes the three fields that describe a group's position in the stream.
func (t *streamTxn) writeProgress(g *redisstream.Group) {
	t.out.text("last-delivered-id")
	t.out.id(g.Last)
	t.out.text("entries-read")
	t.writeIntOrNull(g.Read)
	t.out.text("lag")
	t.writeIntOrNull(t.Lag(g))
}

func (t *streamTxn) groups() {
	names := slices.Sorted(maps.Keys(t.Groups()))
	t.out.array(len(names))
	for _, name := range names {
		g := t.Group(name)
		t.out.mapHeader(6)
		t.out.text("name")
		t.out.text(name)
		t.out.intField("consumers", int64(len(g.Consumers())))
		t.out.intField("pending", int64(g.PendingLen()))
		t.writeProgress(g)
	}
}

func (t *streamTxn) consumers(group string) {
	g := t.Group(group)
	if g == nil {
		t.out.fail("NOGROUP No such consumer group '" + group + "' for key name '" + string(t.key.key) + "'")
		return
	}
	names := consumersOf(g)
	t.out.array(len(names))
	for _, name := range names {
		c := g.Consumer(name)
		t.out.mapHeader(4)
		t.out.text("name")
		t.out.text(name)
		t.out.intField("pending", int64(c.Pending))
		t.out.intField("idle", max(t.now-c.Seen, 0))
		t.out.text("inactive")
		if c.Active == 0 {
			t.out.int(-1)
		} else {
			t.out.int(max(t.now-c.Active, 0))
		}
	}
}

// writeFullInfo implements XINFO STREAM key FULL. COUNT limits the length of each list of entries; it defaults
// to 10, and 0 means no limit.
func (t *streamTxn) writeFullInfo(args [][]byte) {
	count, ok := int64(10), strings.EqualFold(string(args[0]), "full")
	if ok && len(args) > 1 {
		if ok = len(args) == 3 && strings.EqualFold(string(args[1]), "count"); ok {
			if count, ok = integer(args[2]); !ok {
				t.out.fail(errInteger)
				return
			}
		}
	}
	if !ok {
		t.out.fail(errSyntax)
		return
	}
	t.out.mapHeader(9)
	t.writeSummary()
	t.out.text("entries")
	t.entries(redisstream.ID{}, redisstream.MaxID, count, false)
	t.out.text("groups")
	names := slices.Sorted(maps.Keys(t.Groups()))
	t.out.array(len(names))
	for _, name := range names {
		g := t.Group(name)
		t.out.mapHeader(7)
		t.out.text("name")
		t.out.text(name)
		t.writeProgress(g)
		t.out.intField("pel-count", int64(g.PendingLen()))
		t.out.text("pending")
		t.writePending(g, "", count)
		t.out.text("consumers")
		consumers := consumersOf(g)
		t.out.array(len(consumers))
		for _, name := range consumers {
			c := g.Consumer(name)
			t.out.mapHeader(5)
			t.out.text("name")
			t.out.text(name)
			t.out.intField("seen-time", c.Seen)
			t.out.intField("active-time", c.Active)
			t.out.intField("pel-count", int64(c.Pending))
			t.out.text("pending")
			t.writePending(g, name, count)
		}
	}
}

// writePending writes up to count pending entries of a consumer, or of the whole group if consumer is empty.
func (t *streamTxn) writePending(g *redisstream.Group, consumer string, count int64) {
	list, n := reply{resp3: t.out.resp3}, int64(0)
	g.EachPending(redisstream.ID{}, redisstream.MaxID, func(id redisstream.ID, p *redisstream.Pending) bool {
		if consumer != "" && p.Consumer != consumer {
			return true
		}
		if consumer == "" {
			list.array(4)
			list.id(id)
			list.text(p.Consumer)
		} else {
			list.array(3)
			list.id(id)
		}
		list.int(p.Delivered)
		list.int(p.Count)
		n++
		return count == 0 || n < count
	})
	t.out.array(int(n))
	t.out.buf = append(t.out.buf, list.buf...)
}
