package membudget

import (
	"fmt"
	"testing"
	"testing/synctest"
)

const poolBytes = 1 << 20

// table is a user of a pool that doubles and halves.
type table struct {
	*Account
	bytes int64
}

func openTable(p *Pool, tenant, topic string) *table {
	t := &table{bytes: 64}
	t.Account = p.Open(tenant, topic, t)
	t.Set(t.bytes, 0)
	return t
}

func (t *table) Evict() bool {
	t.bytes /= 2
	t.Set(t.bytes, 0)
	return true
}

func (t *table) DropIdle() { t.Set(t.bytes, 0) }

func (t *table) growTo(bytes int64) {
	for t.bytes < bytes && t.Grow(t.bytes) {
		t.bytes *= 2
		synctest.Wait()
	}
}

func runPool(t *testing.T, test func(*Pool)) {
	synctest.Test(t, func(t *testing.T) {
		hits := 0
		p := NewPool(poolBytes, func() { hits++ })
		go p.Run(t.Context())
		test(p)
		if p.Used() > poolBytes || hits == 0 {
			t.Errorf("the pool holds %d of %d bytes, and has reported %d hits of its limit", p.Used(), poolBytes, hits)
		}
	})
}

func TestBusyTopicYieldsToSmallOnes(t *testing.T) {
	runPool(t, func(p *Pool) {
		busy := openTable(p, "a", "busy")
		if busy.growTo(4 * poolBytes); busy.bytes != poolBytes {
			t.Errorf("the only topic got %d bytes, want the whole pool", busy.bytes)
		}
		var small []*table
		for i := range 100 {
			small = append(small, openTable(p, "a", fmt.Sprint(i)))
		}
		synctest.Wait()
		for _, s := range small {
			s.growTo(8 << 10)
			busy.growTo(poolBytes)
		}
		for i, s := range small {
			if s.bytes != 8<<10 {
				t.Fatalf("topic %d has %d bytes, and the busy one %d", i, s.bytes, busy.bytes)
			}
		}
	})
}

func TestTenantGainsNothingByManyTopics(t *testing.T) {
	runPool(t, func(p *Pool) {
		modest := openTable(p, "modest", "t")
		modest.growTo(poolBytes / 4)
		for i := range 200 {
			openTable(p, "greedy", fmt.Sprint(i)).growTo(poolBytes)
			synctest.Wait()
		}
		late := openTable(p, "late", "t")
		synctest.Wait()
		if late.growTo(poolBytes / 4); modest.bytes != poolBytes/4 || late.bytes != poolBytes/4 {
			t.Errorf("the other tenants have %d and %d bytes, want a quarter of the pool each", modest.bytes, late.bytes)
		}
	})
}

func TestFixedBytesLeaveRoomForOthers(t *testing.T) {
	runPool(t, func(p *Pool) {
		greedy, fixed := p.Open("greedy", "t", nil), int64(0)
		for ; greedy.MayAddFixed(); greedy.Set(0, fixed) {
			fixed += 1 << 10
		}
		other := openTable(p, "other", "t")
		if other.growTo(poolBytes); other.bytes != poolBytes/4 || !other.MayAddFixed() {
			t.Errorf("beside %d fixed bytes, another tenant gets %d bytes; it may add fixed ones: %v", fixed, other.bytes, other.MayAddFixed())
		}
	})
}

func TestEmptyAccountIsForgotten(t *testing.T) {
	p := NewPool(poolBytes, func() {})
	a := p.Open("tenant", "topic", nil)
	a.Set(10, 20)
	if a.Set(0, 0); p.Used() != 0 || len(p.root.children)+len(p.root.byName) > 0 {
		t.Errorf("the pool still has %d bytes and %d tenants", p.Used(), len(p.root.byName))
	}
}
