package redis

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/quirelog/quire/internal/server/api"
)

func number(n int64) []byte { return strconv.AppendInt(nil, n, 10) }

func consumersOf(g *api.RedisGroup) []string { return slices.Sorted(maps.Keys(g.Consumers())) }

func xinfo(t *streamTxn) {
	args := t.call.args
	sub := strings.ToLower(string(args[1]))
	switch {
	case !t.Exists:
		t.rejected(api.ErrNoRedisStream)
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
func (t *streamTxn) writeFirstEntry(each func(from, to api.RedisID, f func(api.RedisID, *api.RedisEntry) bool)) {
	found := false
	each(api.RedisID{}, api.MaxRedisID, func(id api.RedisID, e *api.RedisEntry) bool {
		t.entry(id, e)
		found = true
		return false
	})
	if !found {
		t.out.null()
	}
}

func (t *streamTxn) writeIntOrNull(n int64, known bool) {
	if !known {
		t.out.null()
		return
	}
	t.out.int(n)
}

// writeProgress writes the three fields that describe a group's position in the stream.
func (t *streamTxn) writeProgress(g *api.RedisGroup) {
	t.out.text("last-delivered-id")
	t.out.id(g.Last)
	t.out.text("entries-read")
	t.writeIntOrNull(g.Read, g.Read >= 0)
	t.out.text("lag")
	t.writeIntOrNull(t.Lag(g))
}

func (t *streamTxn) groups() {
	names := slices.Sorted(maps.Keys(t.Groups()))
	t.out.array(len(names))
	for _, name := range names {
		if !t.fits() {
			return
		}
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
		t.out.fail("NOGROUP No such consumer group '" + group + "' for key name '" + string(t.call.args[2]) + "'")
		return
	}
	names := consumersOf(g)
	t.out.array(len(names))
	for _, name := range names {
		if !t.fits() {
			return
		}
		c := g.Consumer(name)
		t.out.mapHeader(4)
		t.out.text("name")
		t.out.text(name)
		t.out.intField("pending", int64(c.Pending))
		t.out.intField("idle", max(t.Now-c.Seen, 0))
		t.out.text("inactive")
		if c.Active == 0 {
			t.out.int(-1)
		} else {
			t.out.int(max(t.Now-c.Active, 0))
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
		t.out.fail(subcommandSyntaxError(t.call.args))
		return
	}
	if count < 0 {
		count = 10
	}
	t.out.mapHeader(9)
	t.writeSummary()
	t.out.text("entries")
	t.entries(api.RedisID{}, api.MaxRedisID, count, false)
	t.out.text("groups")
	names := slices.Sorted(maps.Keys(t.Groups()))
	t.out.array(len(names))
	for _, name := range names {
		if !t.fits() {
			return
		}
		g := t.Group(name)
		t.out.mapHeader(7)
		t.out.text("name")
		t.out.text(name)
		t.writeProgress(g)
		t.out.intField("pel-count", int64(g.PendingLen()))
		t.out.text("pending")
		t.writePendingAndConsumers(g, count)
	}
}

// writePendingAndConsumers writes up to count pending entries of the group, and then each consumer with up to
// count of its own.
func (t *streamTxn) writePendingAndConsumers(g *api.RedisGroup, count int64) {
	owned := map[string][]api.RedisID{}
	start, n := len(t.out.buf), 0
	g.EachPending(api.RedisID{}, api.MaxRedisID, func(id api.RedisID, p *api.RedisPending) bool {
		if count == 0 || int64(len(owned[p.Consumer])) < count {
			owned[p.Consumer] = append(owned[p.Consumer], id)
		}
		if count == 0 || int64(n) < count {
			t.out.array(4)
			t.out.id(id)
			t.out.text(p.Consumer)
			t.out.int(p.Delivered)
			t.out.int(p.Count)
			n++
		}
		return t.fits()
	})
	t.out.insertArray(start, n)
	t.out.text("consumers")
	t.out.array(len(g.Consumers()))
	for _, name := range consumersOf(g) {
		c := g.Consumer(name)
		t.out.mapHeader(5)
		t.out.text("name")
		t.out.text(name)
		t.out.intField("seen-time", c.Seen)
		t.out.intField("active-time", cmp.Or(c.Active, -1))
		t.out.intField("pel-count", int64(c.Pending))
		t.out.text("pending")
		t.out.array(len(owned[name]))
		for _, id := range owned[name] {
			p := g.Pending(id)
			t.out.array(3)
			t.out.id(id)
			t.out.int(p.Delivered)
			t.out.int(p.Count)
		}
		if !t.fits() {
			return
		}
	}
}
