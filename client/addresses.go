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
	// cluster is the ID of the client's cluster, or empty for a single-node broker. pinned is set once a broker has
	// responded, after which brokers of other clusters are rejected.
	cluster string
	pinned  bool
	// foreign maps the seeds that led to another cluster in the current pass to that cluster's ID.
	foreign map[string]string
}

func newAddresses(given []string) addresses {
	a := addresses{seeds: given, foreign: map[string]string{}}
	a.add(given)
	return a
}

// learn replaces the advertised addresses with the ones in m. It shuffles them so that the clients of a failed
// broker spread over the remaining brokers.
func (a *addresses) learn(m *quirev1.Brokers) {
	var advertised []string
	if a.cluster, a.pinned = m.GetCluster(), true; a.cluster != "" {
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

// accepts reports whether the client may use the broker at addr, which belongs to the given cluster.
func (a *addresses) accepts(addr, cluster string) bool {
	if !a.pinned || cluster == a.cluster {
		return true
	}
	if a.isSeed(addr) {
		a.foreign[addr] = cluster
	}
	return false
}

// followReplacement is called after a pass in which no address led to the client's cluster. If most seeds led to one other
// cluster, that has replaced it, as after a restore. It then becomes the client's cluster, and those seeds are returned.
// Fewer seeds do not suffice: one may have been reused while the others are only down.
func (a *addresses) followReplacement() []string {
	for _, cluster := range a.foreign {
		seeds := slices.DeleteFunc(slices.Clone(a.seeds), func(addr string) bool {
			other, ok := a.foreign[addr]
			return !ok || other != cluster
		})
		if 2*len(seeds) > len(a.seeds) {
			a.cluster = cluster
			return seeds
		}
	}
	return nil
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
