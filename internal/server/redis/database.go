package redis

import (
	"maps"
	"sync"
	"sync/atomic"

	"github.com/quirelog/quire/internal/server/api"
)

// database holds the server's state for one tenant: its subscribers, its scripts and its statistics.
type database struct {
	*Server
	tenant string
	hub    *hub
	// clients counts the tenant's connections, and blocked counts those in a blocking read.
	clients, blocked atomic.Int64
	stats            stats
	keyCount         keyCountCache
	scripts          scriptCache
	// compiling is held while one of the tenant's scripts is compiled.
	compiling sync.Mutex
	// lastScanned holds the key at which the most recently issued SCAN cursor resumes, separately for strings
	// and for streams.
	lastScanned [2]atomic.Pointer[[]byte]
}

// maxCachedDatabases is the number of tenants for which the server keeps state before it evicts the state of
// those without clients.
const maxCachedDatabases = 1000

func (s *Server) newDatabase(tenant string) *database {
	db := &database{Server: s, tenant: tenant, hub: newHub()}
	db.stats.commands = make([]commandStats, len(s.table))
	return db
}

// selectTenant switches the connection to a tenant's database, creating the database if necessary.
func (c *conn) selectTenant(tenant string) {
	s := c.s
	s.mu.Lock()
	defer s.mu.Unlock()
	c.db.clients.Add(-1)
	if tenant == api.DefaultTenant {
		c.db = s.main
	} else if c.db = s.tenants[tenant]; c.db == nil {
		if len(s.tenants) >= maxCachedDatabases {
			maps.DeleteFunc(s.tenants, func(_ string, db *database) bool { return db.clients.Load() == 0 })
		}
		c.db = s.newDatabase(tenant)
		s.tenants[tenant] = c.db
	}
	c.db.clients.Add(1)
}
