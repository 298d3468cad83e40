package redis

import (
	"maps"
	"strings"
	"sync/atomic"

	"github.com/quirelog/quire/internal/metadata/catalog"
)

// database is one tenant's view of the server. Its keys and channels are stored in topics of that tenant.
type database struct {
	*Server
	tenant                   string
	stringTopic, streamTopic string
	prefixes                 []Prefix
	hub                      *hub
	// clients counts the tenant's connections, and blocked counts those in a blocking read.
	clients, blocked atomic.Int64
	stats            stats
	keyCount         keyCountCache
	// lastScanned is the key of the newest SCAN cursor, for strings and for streams.
	lastScanned [2]atomic.Pointer[[]byte]
}

// maxCachedDatabases is the number of tenant databases at which those without clients are evicted.
const maxCachedDatabases = 1000

func topicOf(tenant, topic string) string {
	return catalog.Name{Tenant: tenant, Namespace: catalog.DefaultNamespace, Topic: topic}.Short()
}

// stringTopicFor returns the string topic that shares its key space with a stream topic, and reports whether
// there is one.
func stringTopicFor(topic string) (string, bool) {
	scope, ok := strings.CutSuffix(topic, StreamTopic)
	return scope + StringTopic, ok && (scope == "" || strings.HasSuffix(scope, "/"+catalog.DefaultNamespace+"/"))
}

func (s *Server) newDatabase(tenant string) *database {
	db := &database{
		Server: s, tenant: tenant, stringTopic: topicOf(tenant, StringTopic), streamTopic: topicOf(tenant, StreamTopic),
		hub: newHub(s.broker, topicOf(tenant, MessageTopic), s.serving),
	}
	db.stats.commands = make([]commandStats, len(s.table))
	for _, p := range s.cfg.Prefixes {
		if name, _ := catalog.ParseName(p.Topic); name.Tenant == tenant || s.cfg.Login == nil {
			db.prefixes = append(db.prefixes, p)
		}
	}
	return db
}

// selectTenant switches the connection to a tenant's database, creating the database if necessary.
func (c *conn) selectTenant(tenant string) {
	s := c.s
	s.mu.Lock()
	defer s.mu.Unlock()
	c.db.clients.Add(-1)
	if tenant == catalog.DefaultTenant {
		c.db = s.main
	} else if c.db = s.tenants[tenant]; c.db == nil {
		if len(s.tenants) >= maxCachedDatabases {
			maps.DeleteFunc(s.tenants, func(_ string, db *database) bool { return db.clients.Load() == 0 })
		}
		c.db = s.newDatabase(tenant)
		s.tenants[tenant] = c.db
	}
	c.db.clients.Add(1)
	c.prepared = c.db == s.main
}

// prepare creates the tenant's topics when the connection first accesses one of them. It is called only after
// the permission check has passed.
func (c *conn) prepare(topic string) error {
	if c.prepared || topic != c.db.stringTopic && topic != c.db.streamTopic && topic != c.db.hub.topic {
		return nil
	}
	err := c.db.createTopics()
	c.prepared = err == nil
	return err
}

// createTopics creates the tenant's string, stream and message topics if they do not exist. Each is limited to one
// range, so that one leader orders all of its writes. Operators can raise the limit.
func (s *database) createTopics() error {
	create := func(name string, typ catalog.TopicType, settings map[string]string) error {
		settings["max-ranges"], settings["max-value-bytes"] = "1", "8128KiB"
		return s.create(name, typ, settings)
	}
	if err := create(s.stringTopic, catalog.Cache, map[string]string{}); err != nil {
		return err
	}
	if err := create(s.streamTopic, catalog.Log, map[string]string{"key-index": "true"}); err != nil {
		return err
	}
	// As in Redis, messages are only for current subscribers, so they are acknowledged without a sync and
	// retained briefly.
	return create(s.hub.topic, catalog.Log, map[string]string{
		"ack": "primary", "fsync": "never", "retention-age": "10m", "segment-age": "10m",
	})
}
