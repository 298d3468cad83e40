package api_test

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/auth/quota"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/internal/server/authz"
	httpfront "github.com/quirelog/quire/internal/server/http"
	"github.com/quirelog/quire/internal/server/kafka"
	"github.com/quirelog/quire/internal/server/native"
	"github.com/quirelog/quire/internal/server/redis"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// testBroker is a broker with authentication, an audit log and real servers on in-memory connections. It must run in a
// synctest bubble, because it derives charges from the time that a client would have to wait.
type testBroker struct {
	site                api.SiteBackend
	t                   *testing.T
	admin               *api.Session
	service             *api.Service
	backend             api.Backend
	guard               *authz.Guard
	entries             authz.Catalog
	native, http, redis *pipeListener
	kafka               *pipeListener
	// partitioned makes createTopic create logs that Kafka clients can use.
	partitioned bool
	auditFile   *os.File
	// meter belongs to the last client that logged in.
	meter atomic.Pointer[quota.Meter]
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func startBroker(t *testing.T) *testBroker {
	n, err := node.Open(node.Config{Dir: "data", FS: faultfs.New(faultfs.Config{}), Store: storage.Config{JournalFileBytes: 1 << 20}})
	check(t, err)
	t.Cleanup(func() { _ = n.Close() })
	path, log := filepath.Join(t.TempDir(), "audit"), slog.New(slog.DiscardHandler)
	audit, err := authz.OpenAudit(path, time.Now, log)
	check(t, err)
	b := &testBroker{t: t, native: newPipeListener(), http: newPipeListener(), redis: newPipeListener(), kafka: newPipeListener()}
	b.site = n.Switch
	b.auditFile, err = os.Open(path)
	check(t, err)
	t.Cleanup(func() { _ = b.auditFile.Close() })
	b.entries = n.Access
	b.guard = authz.New(authz.Config{
		Catalog: n.Access, Tenants: n.Tenants, Clock: time.Now, Log: log, Certificates: tlsconf.NewCertificates(time.Now), AuthRequired: true, Audit: audit,
	})
	t.Cleanup(b.guard.Close)
	cfg := api.Config{Backend: api.NodeBackend(n), Guard: b.guard, Eraser: n.Eraser}
	b.admin, err = api.New(cfg).Login(tlsconf.Credentials{})
	check(t, err)
	cfg.Authenticate = func(claim tlsconf.Credentials) (*authz.Session, error) {
		s, err := b.guard.Login(claim)
		if err == nil {
			b.meter.Store(new(s.Meter()))
		}
		return s, err
	}
	service := api.New(cfg)
	b.service, b.backend = service, cfg.Backend
	nativeServer, err := native.New(service, native.Config{})
	check(t, err)
	httpServer, err := httpfront.New(httpfront.Config{Service: service, Metrics: prometheus.NewRegistry()})
	check(t, err)
	var prefixes []redis.Prefix
	for i := range operations() {
		prefixes = append(prefixes, redis.Prefix{Text: topicName(i) + ":", Topic: topicName(i)})
	}
	redisServer, err := redis.New(redis.Config{Service: service, Prefixes: prefixes})
	check(t, err)
	go func() { _ = redisServer.Serve(b.redis) }()
	t.Cleanup(func() { _ = redisServer.Shutdown(context.Background()) })
	kafkaServer, err := kafka.New(kafka.Config{Service: service, Address: "broker:9092"})
	check(t, err)
	go func() { _ = kafkaServer.Serve(b.kafka) }()
	t.Cleanup(func() { _ = kafkaServer.Shutdown(context.Background()) })
	time.Sleep(time.Second) // until the Redis server has created its topics
	go func() { _ = nativeServer.Serve(b.native) }()
	go func() { _ = httpServer.Serve(b.http) }()
	t.Cleanup(func() { _, _ = nativeServer.Close(), httpServer.Shutdown(context.Background()) })
	return b
}

func oneRecord() []byte {
	b := batch.NewBuilder(batch.Options{})
	_ = b.AddRecord(&record.Record{Value: []byte("value"), Time: time.Now()}) // cannot fail for a small record
	return b.Finish()
}

func (b *testBroker) createTopic(name string, op *operation) {
	ctx := b.t.Context()
	var settings map[string]string
	isStream := strings.HasPrefix(op.redis, "X") && !b.partitioned
	if isStream {
		settings = map[string]string{"key-index": "true"}
	} else if b.partitioned && cmp.Or(op.topicType, api.LogTopic) == api.LogTopic {
		settings = map[string]string{"partitions": "1"}
	}
	var err error
	if op.topic == "" {
		_, err = b.admin.Admin().CreateTopic(ctx, name, cmp.Or(op.topicType, api.LogTopic), settings)
		check(b.t, err)
	}
	switch {
	case op.empty:
	case op.topicType == api.CacheTopic:
		_, err = b.admin.Keys().Write(ctx, api.KeyWrite{Topic: name, Key: []byte("k"), Value: []byte("value")}, api.WriteOptions{})
	default:
		_, err = b.admin.Log().Append(ctx, name, &record.Record{Key: []byte("k"), Value: []byte("value"), Time: time.Now()}, api.WriteOptions{})
	}
	check(b.t, err)
	if isStream && !op.empty {
		b.sendRedis(b.createIdentity(identity{role: "admin"}, name+"-setup"), name, &operation{redis: "XGROUP CREATE KEY r 0"})
	}
}

// createIdentity returns the login of a new identity. Unless it is an administrator, all its rates are one per second.
// It writes the entry itself, because deriving thousands of SCRAM verifiers would take most of the tests' time.
func (b *testBroker) createIdentity(who identity, topic string) string {
	name, token := who.right+who.role+"-"+topic, acl.NewToken([32]byte{})
	stored := acl.Identity{Backup: who.role == acl.RoleBackup, Tokens: []acl.Token{{Hash: acl.HashOf(token), Verifier: "unused", Used: time.Now()}}}
	if who.role != "" {
		stored.Roles = []string{who.role}
	} else {
		rule, err := acl.ParseRule(who.right + ":" + topic)
		check(b.t, err)
		stored.Rules = []acl.Rule{rule}
	}
	var err error
	if who.role != "admin" {
		stored.Quota, err = stored.Quota.With(map[string]uint64{"write-records": 1, "write-bytes": 1, "read-bytes": 1})
		check(b.t, err)
	}
	_, change, _ := b.entries.AccessEntries()
	check(b.t, b.entries.PutAccess(b.t.Context(), catalog.Access{Name: acl.IdentityEntry + name, Value: stored.Encode()}, change))
	_, err = b.guard.Bootstrap(b.t.Context(), nil) // also loads the entry
	check(b.t, err)
	return acl.Credential(name, token)
}

// outcome returns the effects of the request that has just ended with code.
func (b *testBroker) outcome(code status.Code) (o outcome) {
	if code == status.NotPermitted || code == status.TopicNotFound {
		o.Refusal = code
	}
	for events := json.NewDecoder(b.auditFile); events.More(); {
		var e authz.Event
		check(b.t, events.Decode(&e))
		o.Audit = append(o.Audit, authz.Event{Who: e.Who, Action: e.Action, About: e.About, Code: e.Code})
	}
	meter := *b.meter.Load()
	if meter == nil {
		return o
	}
	// At one unit per second, the wait is the charge less the burst of one. Adding a known amount makes the wait long
	// enough to be reported, and selects the limit that is reported.
	charge := func(use quota.Use, added int) int {
		return int(status.RetryAfterOf(meter.Admit(b.t.Context(), use)).Round(time.Second)/time.Second) - added + 1
	}
	meter.CountRead(100)
	o.BytesRead = charge(quota.Read, 100)
	meter.CountWrite(0, 100)
	o.Written = charge(quota.Write, 100)
	meter.CountWrite(10_000, 0)
	o.Records = charge(quota.Write, 10_000)
	return o
}

func (b *testBroker) sendNative(login, topic string, op *operation) (status.Code, bool) {
	m := op.message.ProtoReflect()
	for _, name := range []protoreflect.Name{"topic", "name"} {
		if f := m.Descriptor().Fields().ByName(name); f != nil && f.Kind() == protoreflect.StringKind {
			m.Set(f, protoreflect.ValueOfString(topic))
			break
		}
	}
	if commit, ok := op.message.(*quirev1.CommitRequest); ok && commit.MessageId != nil {
		commit.Topic, commit.Targets = "", []*quirev1.Target{{Topic: topic}}
	}
	nc := b.native.dial()
	defer nc.Close()
	_, err := io.WriteString(nc, wire.Preface)
	check(b.t, err)
	in := wire.NewReader(nc, wire.MaxFrame)
	call := func(t wire.Type, m wire.Message, payload []byte) status.Code {
		frame, err := wire.AppendFrame(nil, t, 1, m, len(payload))
		check(b.t, err)
		_, err = nc.Write(append(frame, payload...))
		check(b.t, err)
		f, err := in.Next()
		check(b.t, err)
		var e quirev1.Error
		if f.Type == wire.TypeError {
			check(b.t, f.Unmarshal(&e))
		}
		return status.Code(e.Code)
	}
	if code := call(wire.TypeHelloRequest, &quirev1.HelloRequest{MinVersion: 1, MaxVersion: 1, Login: login}, nil); code != "" {
		b.t.Fatalf("login failed: %s", code)
	}
	return call(op.frame, op.message, op.payload), true
}

func (b *testBroker) sendHTTP(login, topic string, op *operation) (status.Code, bool) {
	method, path, ok := strings.Cut(strings.ReplaceAll(op.route, "TOPIC", topic), " ")
	if !ok {
		return "", false
	}
	req, err := http.NewRequestWithContext(b.t.Context(), method, "http://broker"+path, strings.NewReader(strings.ReplaceAll(op.body, "TOPIC", topic)))
	check(b.t, err)
	if path == "/v1/commit" {
		req.Header.Set("Idempotency-Key", "id")
	}
	req.Header.Set("Authorization", "Bearer "+login)
	dial := func(context.Context, string, string) (net.Conn, error) { return b.http.dial(), nil }
	resp, err := (&http.Transport{DialContext: dial, DisableKeepAlives: true}).RoundTrip(req)
	check(b.t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	check(b.t, err)
	var problem struct{ Code status.Code }
	if resp.StatusCode >= http.StatusBadRequest {
		check(b.t, json.Unmarshal(body, &problem))
	}
	return problem.Code, true
}

func (b *testBroker) sendRedis(login, topic string, op *operation) (status.Code, bool) {
	if op.redis == "" {
		return "", false
	}
	nc := b.redis.dial()
	defer nc.Close()
	_, err := fmt.Fprintf(nc, "AUTH %s\r\n%s\r\nQUIT\r\n", login, strings.ReplaceAll(op.redis, "KEY", topic+":k"))
	check(b.t, err)
	replies, err := io.ReadAll(nc)
	check(b.t, err)
	reply, ok := strings.CutPrefix(string(replies), "+OK\r\n")
	switch {
	case strings.HasPrefix(reply, "-NOPERM"):
		return status.NotPermitted, true
	case !ok, reply[0] == '-' && !strings.HasPrefix(reply, "-NOGROUP") && !strings.HasPrefix(reply, "-BUSYGROUP"):
		b.t.Errorf("%s: %q", op.redis, replies)
	}
	return "", true
}

// pipeListener accepts in-memory connections.
type pipeListener struct {
	conns  chan net.Conn
	closed context.Context
	close  context.CancelFunc
}

func newPipeListener() *pipeListener {
	closed, cancel := context.WithCancel(context.Background())
	return &pipeListener{make(chan net.Conn), closed, cancel}
}

func (l *pipeListener) dial() net.Conn {
	client, server := net.Pipe()
	l.conns <- server
	return client
}

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed.Done():
		return nil, net.ErrClosed
	}
}

func (l *pipeListener) Close() error   { l.close(); return nil }
func (l *pipeListener) Addr() net.Addr { return &net.UnixAddr{Name: "pipe"} }
