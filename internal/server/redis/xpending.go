package redis

import (
	"slices"
	"strings"

	"github.com/quirelog/quire/internal/server/api"
)

// pendingArgs holds the parsed arguments of XPENDING. Without a range, summary is set.
type pendingArgs struct {
	rangeArgs
	summary  bool
	idle     int64
	consumer *string // nil selects all consumers
}

func parseXPending(args [][]byte) (a pendingArgs, fault string) {
	if a.summary = len(args) == 3; a.summary {
		return a, ""
	}
	if len(args) < 6 || len(args) > 9 {
		return a, errSyntax
	}
	args, ok := args[3:], true
	if strings.EqualFold(string(args[0]), "idle") {
		if a.idle, ok = integer(args[1]); !ok {
			return a, errInteger
		}
		if args = args[2:]; len(args) < 3 {
			return a, errSyntax
		}
	}
	if a.count, ok = integer(args[2]); !ok {
		return a, errInteger
	}
	if len(args) > 3 { // Redis ignores arguments after the consumer
		consumer := string(args[3])
		a.consumer = &consumer
	}
	fault = a.parseBounds(args[0], args[1])
	return a, fault
}

func xpending(t *streamTxn, a pendingArgs) {
	g := t.requireGroup(string(t.call.args[2]))
	if g == nil {
		return
	}
	if a.summary {
		t.pendingSummary(g)
		return
	}
	n := 0
	g.EachPending(a.from, a.to, func(id api.RedisID, p *api.RedisPending) bool {
		idle := p.Idle(t.Now)
		if a.count > 0 && idle >= a.idle && (a.consumer == nil || p.Consumer == *a.consumer) {
			t.out.array(4)
			t.out.id(id)
			t.out.text(p.Consumer)
			t.out.int(idle)
			t.out.int(p.Count)
			n++
		}
		return t.fits() && int64(n) < a.count
	})
	t.out.insertArray(0, n)
}

func (t *streamTxn) pendingSummary(g *api.RedisGroup) {
	t.out.array(4)
	t.out.int(int64(g.PendingLen()))
	if g.PendingLen() == 0 {
		t.out.null()
		t.out.null()
		t.out.nullArray()
		return
	}
	first, last := g.PendingBounds()
	t.out.id(first)
	t.out.id(last)
	names := consumersOf(g)
	names = slices.DeleteFunc(names, func(name string) bool { return g.Consumer(name).Pending == 0 })
	t.out.array(len(names))
	for _, name := range names {
		if !t.fits() {
			return
		}
		t.out.array(2)
		t.out.text(name)
		t.out.bulk(number(int64(g.Consumer(name).Pending)))
	}
}
