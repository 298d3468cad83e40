package quota

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/status"
)

func account(q acl.Quota, stored *atomic.Uint64) *Account {
	return NewAccount(Config{
		Owner: "tenant acme", Quota: q, Hit: func(acl.Limit, bool) {},
		Measure: func(done func(uint64)) { go done(stored.Load()) },
	})
}

func TestClientsAreThrottledToLowestRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tenant, began := account(acl.Quota{acl.WriteRecords: 100}, nil), time.Now()
		var clients sync.WaitGroup
		for range 4 {
			m := Meter{account(acl.Quota{acl.WriteRecords: 50}, nil), tenant}
			clients.Go(func() {
				for range 275 {
					if err := m.Admit(t.Context(), Write); err != nil {
						t.Error(err)
					}
					m.CountWrite(1, 10)
				}
			})
		}
		clients.Wait()
		if took := time.Since(began).Round(time.Second); took != 10*time.Second {
			t.Errorf("1,100 records at 100 a second, with a burst of 100, took %v", took)
		}
	})
}

func TestLargeDebtIsRejectedWithRetryAfter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := Meter{account(acl.Quota{acl.WriteBytes: 1000, acl.ReadBytes: 1000}, nil)}
		for range 2 { // a large write must not enlarge the burst permanently
			time.Sleep(time.Hour)
			m.CountWrite(1, 6000)
			err := m.Admit(t.Context(), Write)
			if status.CodeOf(err) != status.Quota || status.RetryAfterOf(err) != 5*time.Second || m.InDebt(Read) {
				t.Fatal(err)
			}
			time.Sleep(status.RetryAfterOf(err))
			if m.InDebt(Write) {
				t.Error("still in debt after the reported retry delay")
			}
		}
	})
}

func TestStorageCountsLocalAndRemoteWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var stored atomic.Uint64
		m := Meter{account(acl.Quota{acl.Storage: 1000}, &stored)}
		want := func(when string, use Use, code status.Code) {
			t.Helper()
			if err := m.Admit(t.Context(), use); status.CodeOf(err) != code || status.RetryAfterOf(err) != 0 {
				t.Errorf("%s: %v", when, err)
			}
		}
		want("empty", Write, "")
		m.CountWrite(1, 1000)
		want("filled here", Write, status.Quota)
		want("a read", Read, "")
		want("a delete", Free, "")
		time.Sleep(measureInterval)
		want("deleted", Write, "")
		stored.Store(1000)
		time.Sleep(time.Minute)
		want("filled through another broker", Write, status.Quota)
	})
}

func TestRejectedConnectionIsNotCounted(t *testing.T) {
	own, tenant := account(acl.Quota{acl.Connections: 1}, nil), account(acl.Quota{acl.Connections: 1}, nil)
	m, other := Meter{own, tenant}, Meter{tenant}
	if first, second := other.Connect(), m.Connect(); first != nil || status.CodeOf(second) != status.Quota {
		t.Fatal(first, second)
	}
	other.Disconnect()
	if err := m.Connect(); err != nil {
		t.Error(err)
	}
}
