package redis

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/quirelog/quire/internal/redisstream"
)

// streamCommands returns the commands that operate on streams.
func streamCommands() []command {
	one := func(name string, arity int, does action, run func(*turn)) command {
		return command{name: name, arity: arity, does: does, first: 1, last: 1, step: 1, stream: run}
	}
	second := func(name string, arity int, does action, run func(*turn)) command {
		return command{name: name, arity: arity, does: does, first: 2, last: 2, step: 1, stream: run}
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
		{name: "xread", arity: -4, does: reads, run: xreadCommand(false)},
		{name: "xreadgroup", arity: -7, does: writes, reveals: always, run: xreadCommand(true)},
	}
}

func number(n int64) []byte { return strconv.AppendInt(nil, n, 10) }

func consumersOf(g *redisstream.Group) []string { return slices.Sorted(maps.Keys(g.Consumers())) }

func xinfo(t *turn) {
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
		t.out.pairs(10)
		t.head()
		t.out.count("groups", int64(len(t.Groups())))
		t.out.text("first-entry")
		t.end(t.Each)
		t.out.text("last-entry")
		t.end(t.Back)
	default:
		t.full(args[3:])
	}
}

// writeSummary writes the first seven fields of XINFO STREAM. Clients expect the size of the radix tree in
// which Redis stores a stream, so it is simulated with 100 entries per node.
func (t *turn) head() {
	r := t.out
	r.count("length", int64(t.Len()))
	nodes := int64(t.Len()+99) / 100
	r.count("radix-tree-keys", nodes)
	r.count("radix-tree-nodes", nodes+1)
	r.text("last-generated-id")
	r.id(t.Last)
	r.text("max-deleted-entry-id")
	r.id(t.Deleted)
	r.count("entries-added", int64(t.Added))
	r.text("recorded-first-entry-id")
	r.id(t.First())
}

// writeFirstEntry writes the first entry that the iterator yields, or null if the stream is empty.
func (t *turn) end(each func(from, to redisstream.ID, f func(redisstream.ID, *redisstream.Entry) bool)) {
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

func (t *turn) known(n int64) {
	if n < 0 {
		t.out.null()
		return
	}
	t.out.int(n)
}

// writeProgress writes the three fields that describe a group's position in the stream.
func (t *turn) progress(g *redisstream.Group) {
	t.out.text("last-delivered-id")
	t.out.id(g.Last)
	t.out.text("entries-read")
	t.known(g.Read)
	t.out.text("lag")
	t.known(t.Lag(g))
}

func (t *turn) groups() {
	names := slices.Sorted(maps.Keys(t.Groups()))
	t.out.array(len(names))
	for _, name := range names {
		g := t.Group(name)
		t.out.pairs(6)
		t.out.text("name")
		t.out.text(name)
		t.out.count("consumers", int64(len(g.Consumers())))
		t.out.count("pending", int64(g.PendingLen()))
		t.progress(g)
	}
}

func (t *turn) consumers(group string) {
	g := t.Group(group)
	if g == nil {
		t.out.fail("NOGROUP No such consumer group '" + group + "' for key name '" + string(t.key.key) + "'")
		return
	}
	names := consumersOf(g)
	t.out.array(len(names))
	for _, name := range names {
		c := g.Consumer(name)
		t.out.pairs(4)
		t.out.text("name")
		t.out.text(name)
		t.out.count("pending", int64(c.Pending))
		t.out.count("idle", max(t.now-c.Seen, 0))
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
func (t *turn) full(args [][]byte) {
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
	t.out.pairs(9)
	t.head()
	t.out.text("entries")
	t.entries(redisstream.ID{}, redisstream.MaxID, count, false)
	t.out.text("groups")
	names := slices.Sorted(maps.Keys(t.Groups()))
	t.out.array(len(names))
	for _, name := range names {
		g := t.Group(name)
		t.out.pairs(7)
		t.out.text("name")
		t.out.text(name)
		t.progress(g)
		t.out.count("pel-count", int64(g.PendingLen()))
		t.out.text("pending")
		t.pendingOf(g, "", count)
		t.out.text("consumers")
		consumers := consumersOf(g)
		t.out.array(len(consumers))
		for _, name := range consumers {
			c := g.Consumer(name)
			t.out.pairs(5)
			t.out.text("name")
			t.out.text(name)
			t.out.count("seen-time", c.Seen)
			t.out.count("active-time", c.Active)
			t.out.count("pel-count", int64(c.Pending))
			t.out.text("pending")
			t.pendingOf(g, name, count)
		}
	}
}

// writePending writes up to count pending entries of a consumer, or of the whole group if consumer is empty.
func (t *turn) pendingOf(g *redisstream.Group, consumer string, count int64) {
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
