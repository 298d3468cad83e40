package health

import (
	"fmt"
)

// keyMemoryWarning is the percentage of the key indexes' share from which the status warns.
const keyMemoryWarning = 80

// keyMemoryProblems returns a problem for each node whose key indexes are full or nearly so.
func (s *ClusterStatus) keyMemoryProblems() (all []*problem) {
	for _, u := range s.Usage {
		percent := 100 * u.KeyIndexBytes / max(u.KeyIndexLimitBytes, 1)
		if percent < keyMemoryWarning {
			continue
		}
		subject := subjectOf(u)
		p := &problem{
			Kind: "key_memory_low", Node: u.Node, Summary: subject + " is running out of memory for keys",
			Cause: fmt.Sprintf("its key indexes use %d%% of their %d MiB", percent, u.KeyIndexLimitBytes>>20),
			Remedy: "restart with a larger --memory, or give up data: delete keys of caches and counters or give them a TTL, " +
				"set when-full=evict on a cache, or trim logs with a key index",
		}
		if u.KeyIndexTenant != "" {
			p.Cause += ", counting what is reserved for each tenant; the tenant " + u.KeyIndexTenant + " uses most"
		}
		if percent >= 100 {
			p.Kind, p.Critical, p.Summary = "key_memory_full", true, subject+" rejects new keys"
			if u.KeyIndexTenant != "" {
				p.Summary += " of tenants that have used their guaranteed part"
			}
		}
		all = append(all, p)
	}
	return all
}
