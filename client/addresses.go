package client

import (
	"math/rand/v2"
	"slices"

	"github.com/quirelog/quire/internal/wire"
	"github.com/quirelog/quire/internal/wire/quirev1"
)

// addresses is the list of broker addresses to dial. The seed addresses passed to Dial are kept permanently.
// Addresses advertised by a broker may be unreachable or belong to another server, so each advertisement
// replaces the previous one.
type addresses struct {
	given []string
	// order lists each address once, with the most recently failed ones last.
	order []string
	// cluster is the ID of the cluster that advertised the non-seed addresses.
	cluster string
}

func newAddresses(given []string) addresses {
	a := addresses{given: given}
	a.add(given)
	return a
}

// learn replaces the advertised addresses with the ones in m. It shuffles them so that the clients of a failed
// broker spread over the remaining brokers.
func (a *addresses) learn(m *quirev1.Brokers) {
	var told []string
	if a.cluster = m.GetCluster(); a.cluster != "" {
		others := m.Others[:min(len(m.Others), wire.MaxBrokers)]
		told = append(slices.Clone(others), m.Self)
	}
	told = slices.DeleteFunc(told, func(addr string) bool { return addr == "" || len(addr) > wire.MaxAddr })
	rand.Shuffle(len(told), func(i, j int) { told[i], told[j] = told[j], told[i] })
	a.order = slices.DeleteFunc(a.order, func(addr string) bool {
		return !a.isGiven(addr) && !slices.Contains(told, addr)
	})
	a.add(told)
}

func (a *addresses) add(more []string) {
	for _, addr := range more {
		if !slices.Contains(a.order, addr) {
			a.order = append(a.order, addr)
		}
	}
}

func (a *addresses) isGiven(addr string) bool { return slices.Contains(a.given, addr) }

// deprioritize moves the failed addresses to the end of the list.
func (a *addresses) postpone(failed []string) {
	isFailed := func(addr string) bool { return slices.Contains(failed, addr) }
	last := slices.DeleteFunc(slices.Clone(a.order), func(addr string) bool { return !isFailed(addr) })
	a.order = append(slices.DeleteFunc(a.order, isFailed), last...)
}

// hasOther reports whether the list contains an address other than the given ones.
func (a *addresses) beside(these []string) bool {
	return slices.ContainsFunc(a.order, func(addr string) bool { return !slices.Contains(these, addr) })
}
