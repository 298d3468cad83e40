package membudget

import "testing"

// fill adds bytes to the account until it is rejected, and returns their number.
func fill(s *KeyShare, a *KeyAccount) (n int64) {
	for s.Refresh(); a.Admits(); s.Refresh() {
		a.Add(1)
		n++
	}
	return n
}

func TestSingleTenantUsesWholeKeyShare(t *testing.T) {
	s := NewKeyShare(1600)
	internal := s.Open("")
	if n := fill(s, s.Open("acme")); n != 1600 || !s.Full() || s.LargestTenant() != "" {
		t.Errorf("the tenant got %d bytes, want all 1600", n)
	}
	if n := fill(s, internal); n != 100 || !s.AdmitsTransactions() {
		t.Errorf("internal topics got %d bytes of a full share, want 100 and room for transactions", n)
	}
	if internal.Add(100); s.AdmitsTransactions() {
		t.Error("transactions have no limit")
	}
}

func TestInternalTopicsKeepTheirPartOfOverfullShare(t *testing.T) {
	s := NewKeyShare(1600)
	if s.Open("acme").Add(2000); s.AdmitsEffects() || !s.AdmitsTransactions() {
		t.Error("an overfull share must admit transactions, but no new keys from them")
	}
	if n := fill(s, s.Open("")); n != 100 {
		t.Errorf("internal topics got %d bytes, want 100", n)
	}
}

func TestInternalTopicsCannotTakeGuaranteesOfTenants(t *testing.T) {
	s := NewKeyShare(1600)
	acme, beta := s.Open("acme"), s.Open("beta")
	if internal, a, b := fill(s, s.Open("")), fill(s, acme), fill(s, beta); internal != 900 || a != 400 || b != 400 {
		t.Errorf("internal topics got %d bytes and the tenants %d and %d, want 900 and 400 each", internal, a, b)
	}
}

func TestTenantCannotTakeGuaranteeOfAnother(t *testing.T) {
	s := NewKeyShare(1600)
	acme, beta := s.Open("acme"), s.Open("beta")
	if a, b := fill(s, acme), fill(s, beta); a != 1200 || b != 400 || s.LargestTenant() != "acme" {
		t.Errorf("the tenants got %d and %d bytes, want 1200 and 400", a, b)
	}
	late := s.Open("late")
	if n := fill(s, late); n != 100 {
		t.Errorf("a tenant that arrived at a full share got %d bytes, want 100", n)
	}
	beta.Close()
	late.Close()
	if beta.Add(7); fill(s, acme) != 400 {
		t.Errorf("closed accounts still hold memory: %d bytes are committed", s.Committed())
	}
}

func TestLargeEvictableAccountsGiveWay(t *testing.T) {
	s := NewKeyShare(1600)
	large, small, fixed := s.Open("acme"), s.Open("acme"), s.Open("acme")
	large.Add(1300)
	large.SetEvictable(true)
	small.SetEvictable(true)
	small.Add(100)
	if s.Refresh(); s.NeedsEviction() || s.Committed() != 0 {
		t.Errorf("eviction starts early, or %d evictable bytes count as committed", s.Committed())
	}
	fixed.Add(350)
	if s.Refresh(); large.EvictionFraction() != 0.25 || small.EvictionFraction() != 0 || fixed.EvictionFraction() != 0 {
		t.Errorf("the accounts evict %v and %v, want 0.25 and 0", large.EvictionFraction(), small.EvictionFraction())
	}
	large.Add(-1300)
	if n := fill(s, fixed); n != 1250 || !small.Admits() || s.NeedsEviction() {
		t.Errorf("fixed keys got %d more bytes, want 1250, and the last evictable keys must stay", n)
	}
}

func TestTenantWithinGuaranteeDoesNotEvict(t *testing.T) {
	s := NewKeyShare(1600)
	beta := s.Open("beta")
	beta.SetEvictable(true)
	beta.Add(400)
	acme := s.Open("acme")
	acme.SetEvictable(true)
	acme.Add(150)
	s.Open("acme").Add(1000)
	if s.Refresh(); beta.EvictionFraction() != 0 || acme.EvictionFraction() == 0 {
		t.Errorf("beta evicts %v and acme %v, want only acme to evict", beta.EvictionFraction(), acme.EvictionFraction())
	}
}
