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
	// delegatedScripts saves compiling the scripts that other brokers send. Clients do not see it.
	delegatedScripts scriptCache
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

// selectTenant switches the connection to a tenant's database.
func (c *conn) selectTenant(tenant string) {
	c.s.mu.Lock()
	defer c.s.mu.Unlock()
	c.db.clients.Add(-1)
	c.db = c.s.databaseOf(tenant)
	c.db.clients.Add(1)
}

// databaseOf returns a tenant's database, creating it if necessary. The caller must hold s.mu.
func (s *Server) databaseOf(tenant string) *database {
	if tenant == api.DefaultTenant {
		return s.main
	}
	db := s.tenants[tenant]
	if db == nil {
		if len(s.tenants) >= maxCachedDatabases {
			maps.DeleteFunc(s.tenants, func(_ string, db *database) bool { return db.clients.Load() == 0 })
		}
		db = s.newDatabase(tenant)
		s.tenants[tenant] = db
	}
	return db
}

// scripts returns the script cache that the connection's commands use.
func (c *conn) scripts() *scriptCache {
	if c.delegated {
		return &c.db.delegatedScripts
	}
	return &c.db.scripts
}
