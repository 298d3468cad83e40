package redis

import (
	"maps"
	"strings"
	"sync/atomic"

	"github.com/quirelog/quire/internal/catalog"
)

// database is the server as the clients of one tenant see it: their keys and channels are in topics of that tenant.
type database struct {
	*Server
	tenant                   string
	stringTopic, streamTopic string
	prefixes                 []Prefix
	lanes                    *lanes
	hub                      *hub
	// clients counts its connections, blocked those that wait for entries.
	clients, blocked atomic.Int64
}

// keptDatabases is how many there are before those without clients are forgotten.
const keptDatabases = 1000

func topicOf(tenant, topic string) string {
	return catalog.Name{Tenant: tenant, Namespace: catalog.DefaultNamespace, Topic: topic}.Short()
}

// stringsBeside is the topic whose strings have the same keys as the streams of a topic, if there is one.
func stringsBeside(topic string) (string, bool) {
	scope, ok := strings.CutSuffix(topic, StreamTopic)
	return scope + StringTopic, ok && (scope == "" || strings.HasSuffix(scope, "/"+catalog.DefaultNamespace+"/"))
}

func (s *Server) newDatabase(tenant string) *database {
	db := &database{
		Server: s, tenant: tenant, stringTopic: topicOf(tenant, StringTopic), streamTopic: topicOf(tenant, StreamTopic),
		lanes: newLanes(s.broker, &s.gathered), hub: newHub(s.broker, topicOf(tenant, MessageTopic), s.serving),
	}
	db.lanes.streams = s.streams
	for _, p := range s.cfg.Prefixes {
		if name, _ := catalog.ParseName(p.Topic); name.Tenant == tenant || s.cfg.Login == nil {
			db.prefixes = append(db.prefixes, p)
		}
	}
	return db
}

// enter moves the connection to the database of a tenant.
func (c *conn) enter(tenant string) {
	s := c.s
	s.mu.Lock()
	defer s.mu.Unlock()
	c.db.clients.Add(-1)
	if tenant == catalog.DefaultTenant {
		c.db = s.main
	} else if c.db = s.tenants[tenant]; c.db == nil {
		if len(s.tenants) >= keptDatabases {
			maps.DeleteFunc(s.tenants, func(_ string, db *database) bool { return db.clients.Load() == 0 })
		}
		c.db = s.newDatabase(tenant)
		s.tenants[tenant] = c.db
	}
	c.db.clients.Add(1)
	c.prepared = c.db == s.main
}

// prepare creates the topics of a tenant, for the first command of a connection that has a right to one of them.
func (c *conn) prepare(topic string) error {
	if c.prepared || topic != c.db.stringTopic && topic != c.db.streamTopic && topic != c.db.hub.topic {
		return nil
	}
	err := c.db.createTopics()
	c.prepared = err == nil
	return err
}

// createTopics creates those that are not there.
func (s *database) createTopics() error {
	if err := s.create(s.stringTopic, catalog.Cache, map[string]string{"max-value-bytes": "8128KiB"}); err != nil {
		return err
	}
	if err := s.create(s.streamTopic, catalog.Log, map[string]string{"key-index": "true", "max-value-bytes": "8128KiB"}); err != nil {
		return err
	}
	// As with Redis, a message is for who listens: it is in memory when it is answered, and soon forgotten.
	return s.create(s.hub.topic, catalog.Log, map[string]string{
		"ack": "primary", "fsync": "never", "retention-age": "10m", "segment-age": "10m", "max-value-bytes": "8128KiB",
	})
}
