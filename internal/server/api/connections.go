package api

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/internal/server/authz"
	"github.com/quirelog/quire/status"
)

// The protocols of a Connection.
const (
	Native = "native"
	HTTP   = "http"
	RESP   = "redis"
	// KafkaProtocol is not named Kafka because that is the type of the Kafka operations.
	KafkaProtocol = "kafka"
)

const (
	// maxConnectionTopics is the maximum number of topics that are remembered for each connection, to be shown
	// in the list of clients. It is small because every request searches them linearly.
	maxConnectionTopics = 16
	// maxTopicNameBytes is the length of the longest topic name that is remembered for a connection. All valid
	// names are shorter. The limit is needed because names are recorded before they are validated, and an
	// administrator is authorized for any name, however long.
	maxTopicNameBytes = 1 << 10
	// maxSoftwareBytes limits the length of the application name and of the library name that a client reports.
	maxSoftwareBytes = 256
)

// ErrClosedByAdmin is the reason that a server gives when ConnectionInfo.Close is called. The client may reconnect.
var ErrClosedByAdmin = status.New(status.Unavailable, "an administrator has closed the connection")

// ConnectionInfo is what a server knows about a new connection.
type ConnectionInfo struct {
	Protocol, Address string
	// KafkaListener is the listener on which a Kafka client has arrived.
	KafkaListener KafkaListener
	// Close starts closing the connection. It must not block, and may be called repeatedly from any goroutine.
	Close func()
}

// Connection is a client's connection to one of the servers. It is listed by Admin.ListClients from its first login until
// Disconnect. It is safe for concurrent use.
type Connection struct {
	service   *Service
	info      ConnectionInfo
	number    uint64
	connected time.Time
	// unrestricted is the session that the connection uses if the broker requires no authentication. Storing it
	// here saves an allocation for each HTTP request.
	unrestricted Session

	// topics lists the topics that the connection has used. The slice is copied, under mu, when a topic is
	// added, so that requests can search it without a lock.
	topics     atomic.Pointer[[]*topicUse]
	moreTopics atomic.Bool

	mu sync.Mutex
	// tenant is empty until the client has logged in.
	identity, tenant string
	name, library    string
}

// topicUse records the permissions that a connection has used on a topic, as one bit for each Permission.
type topicUse struct {
	topic string
	used  atomic.Uint32
}

// Clients holds the open connections of a broker, and describes them to other nodes. It is separate from the Service because
// the node needs it first. Its methods check no permission. It is safe for concurrent use.
type Clients struct {
	node  string
	guard *authz.Guard

	mu   sync.Mutex
	last uint64
	// open is indexed by the number of the connection.
	open map[uint64]*Connection
}

// NewClients returns the Clients of a node. The name is empty on a single-node broker, and guard may be nil.
func NewClients(node string, guard *authz.Guard) *Clients {
	return &Clients{node: node, guard: guard, open: map[uint64]*Connection{}}
}

// Connect registers a connection. The caller must call Disconnect when it ends.
func (s *Service) Connect(info ConnectionInfo) *Connection {
	c := &Connection{service: s, info: info, connected: time.Now(), unrestricted: *s.unrestricted}
	c.unrestricted.conn = c
	all := s.clients
	all.mu.Lock()
	defer all.mu.Unlock()
	// Derive connection numbers from the clock, so that an ID issued before a restart does not identify a
	// different client afterwards.
	all.last = max(all.last+1, uint64(c.connected.UnixMicro()))
	c.number, all.open[all.last] = all.last, c
	return c
}

// Disconnect unregisters the connection. It is idempotent.
func (c *Connection) Disconnect() {
	all := c.service.clients
	all.mu.Lock()
	defer all.mu.Unlock()
	delete(all.open, c.number)
}

// Login is like Service.Login, and attributes the session's requests to the connection. Logging in as a
// different identity clears the list of topics that the connection has used.
func (c *Connection) Login(claim tlsconf.Credentials) (session *Session, err error) {
	session = &c.unrestricted
	if c.service.RequiresLogin() {
		if session, err = c.service.Login(claim); err != nil {
			return nil, err
		}
		session.conn = c
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.identity != session.Name() || c.tenant != session.Tenant() {
		c.identity, c.tenant = session.Name(), session.Tenant()
		c.topics.Store(nil)
		c.moreTopics.Store(false)
	}
	return session, nil
}

// SetSoftware records the name of the client's application, and the name and version of its library.
func (c *Connection) SetSoftware(name, library string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.name, c.library = truncated(name, maxSoftwareBytes), truncated(library, maxSoftwareBytes)
}

// truncated returns at most the first n bytes of text, followed by an ellipsis if there were more.
func truncated(text string, n int) string {
	if len(text) <= n {
		return text
	}
	return text[:n] + "…"
}

// Address returns the client's network address, or "" if the session has no connection.
func (s *Session) Address() string {
	if s.conn == nil {
		return ""
	}
	return s.conn.info.Address
}

// recordUse notes that the connection has used the permission p on a topic, for the list of clients. It runs
// for every request, so it writes to shared memory only the first time for each topic and permission. c may be
// nil.
func (c *Connection) recordUse(p Permission, topic string) {
	if c == nil || p != MayRead && p != MayWrite && p != MayShare {
		return
	}
	use := c.findTopic(topic)
	if use == nil && !c.moreTopics.Load() {
		use = c.addTopic(topic)
	}
	if use != nil && use.used.Load()&(1<<p) == 0 {
		use.used.Or(1 << p)
	}
}

// recordBatch notes the permissions that an authorized batch uses on its topic, for the list of clients.
func (c *Connection) recordBatch(b *WriteBatch) {
	var reads, writes bool
	for i := range b.Ops {
		isGet := b.Ops[i].Change == KeyGet
		reads, writes = reads || isGet, writes || !isGet
	}
	if reads {
		c.recordUse(MayRead, b.Topic)
	}
	if writes {
		c.recordUse(MayWrite, b.Topic)
	}
}

func (c *Connection) usedTopics() []*topicUse {
	if list := c.topics.Load(); list != nil {
		return *list
	}
	return nil
}

func (c *Connection) findTopic(topic string) *topicUse {
	for _, use := range c.usedTopics() {
		if use.topic == topic {
			return use
		}
	}
	return nil
}

// addTopic adds a topic to the list of those that the connection has used, and returns its entry. It returns
// nil if the topic cannot be recorded.
func (c *Connection) addTopic(topic string) *topicUse {
	c.mu.Lock()
	defer c.mu.Unlock()
	use, list := c.findTopic(topic), c.usedTopics()
	switch {
	case use != nil, len(topic) > maxTopicNameBytes:
	case len(list) == maxConnectionTopics:
		c.moreTopics.Store(true)
	default:
		use = &topicUse{topic: strings.Clone(topic)} // topic may point into a request's buffer
		c.topics.Store(new(append(slices.Clip(list), use)))
	}
	return use
}
