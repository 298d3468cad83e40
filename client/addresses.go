package client

import (
	"math/rand/v2"
	"slices"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// addresses is the list of broker addresses to dial. The seed addresses passed to Dial are kept permanently.
// Addresses advertised by a broker may be unreachable or belong to another server, so each advertisement
// replaces the previous one.
type addresses struct {
	seeds []string
	// order lists each address once, with the most recently failed ones last.
	order []string
	// cluster is the ID of the cluster whose brokers advertised the addresses that were not passed to Dial.
	cluster string
}

func newAddresses(given []string) addresses {
	a := addresses{seeds: given}
	a.add(given)
	return a
}

// learn replaces the advertised addresses with the ones in m. It shuffles them so that the clients of a failed
// broker spread over the remaining brokers.
func (a *addresses) learn(m *quirev1.Brokers) {
	var advertised []string
	if a.cluster = m.GetCluster(); a.cluster != "" {
		others := m.Others[:min(len(m.Others), wire.MaxBrokers)]
		advertised = append(slices.Clone(others), m.Self)
	}
	advertised = slices.DeleteFunc(advertised, func(addr string) bool { return addr == "" || len(addr) > wire.MaxAddr })
	rand.Shuffle(len(advertised), func(i, j int) { advertised[i], advertised[j] = advertised[j], advertised[i] })
	a.order = slices.DeleteFunc(a.order, func(addr string) bool {
		return !a.isSeed(addr) && !slices.Contains(advertised, addr)
	})
	a.add(advertised)
}

func (a *addresses) add(more []string) {
	for _, addr := range more {
		if !slices.Contains(a.order, addr) {
			a.order = append(a.order, addr)
		}
	}
}

func (a *addresses) isSeed(addr string) bool { return slices.Contains(a.seeds, addr) }

// deprioritize moves the failed addresses to the end of the list.
func (a *addresses) deprioritize(failed []string) {
	isFailed := func(addr string) bool { return slices.Contains(failed, addr) }
	last := slices.DeleteFunc(slices.Clone(a.order), func(addr string) bool { return !isFailed(addr) })
	a.order = append(slices.DeleteFunc(a.order, isFailed), last...)
}

// hasOther reports whether the list contains an address other than the given ones.
func (a *addresses) hasOther(these []string) bool {
	return slices.ContainsFunc(a.order, func(addr string) bool { return !slices.Contains(these, addr) })
}
