//go:build ci

package compat

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/server/daemon"
	"github.com/quirelog/quire/record"
)

// releasedBroker is the current broker with all servers, running on a directory that tools/released.sh wrote.
type releasedBroker struct {
	*client.Client
	t *testing.T
	// ctx limits the requests of a test.
	ctx                            context.Context
	httpAddr, redisAddr, kafkaAddr string
	// pin is the cluster's pin, and offset follows the first append to the stream chat.
	pin, offset string
}

// serveReleased starts the broker, which runs until the test ends.
func serveReleased(t *testing.T, f fixture) *releasedBroker {
	t.Helper()
	limited, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	b := &releasedBroker{t: t, ctx: limited}
	kept, err := os.ReadFile(filepath.Join(f.dir, "servers"))
	if err != nil {
		t.Fatal(err)
	}
	var written int64
	if _, err := fmt.Sscan(string(kept), &written, &b.pin, &b.offset); err != nil {
		t.Fatal(err)
	}
	ready, ended := make(chan string, 1), make(chan error, 1)
	ctx, stop := context.WithCancel(context.Background())
	go func() {
		ended <- daemon.Run(ctx, daemon.Config{
			Node: f.cfg, Listen: "127.0.0.1:0", HTTP: "127.0.0.1:0", Redis: "127.0.0.1:0", Kafka: daemon.KafkaConfig{Listen: "127.0.0.1:0"},
			Ready: func(at daemon.Addresses) {
				b.httpAddr, b.redisAddr, b.kafkaAddr = at.HTTP.String(), at.Redis.String(), at.Kafka.String()
				ready <- at.Native.String()
			},
		})
		close(ready)
	}()
	t.Cleanup(func() {
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	addr, ok := <-ready
	if !ok {
		t.Fatal("the broker did not start")
	}
	if b.Client, err = client.Dial(t.Context(), addr); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = b.Close() })
	return b
}

// forEachRelease runs a subtest on the directory of each release that has the HTTP and Redis servers.
func forEachRelease(t *testing.T, test func(*testing.T, *releasedBroker)) {
	for _, commit := range []string{"7867cce", "dae24d8e", "8033b700"} {
		t.Run(commit, func(t *testing.T) { test(t, serveReleased(t, unpackRelease(t, commit))) })
	}
}

// http sends a request that must succeed and returns the response body. Headers are pairs of name and value.
func (b *releasedBroker) http(method, path, body string, headers ...string) string {
	b.t.Helper()
	req, err := http.NewRequestWithContext(b.t.Context(), method, "http://"+b.httpAddr+"/v1/"+path, strings.NewReader(body))
	if err != nil {
		b.t.Fatal(err)
	}
	req.Close = true
	for i := 0; i < len(headers); i += 2 {
		req.Header.Set(headers[i], headers[i+1])
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		b.t.Fatal(err)
	}
	defer resp.Body.Close()
	got, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode >= 300 {
		b.t.Errorf("%s %s: %s: %s, %v", method, path, resp.Status, got, err)
	}
	return strings.TrimSpace(string(got))
}

var redisLengths = regexp.MustCompile(`(?m)^[*$]\d+\r\n`)

// redis sends one command and returns the values in its reply, separated by spaces.
func (b *releasedBroker) redis(command string) string {
	b.t.Helper()
	conn, err := net.Dial("tcp", b.redisAddr)
	if err != nil {
		b.t.Fatal(err)
	}
	defer conn.Close()
	fmt.Fprintf(conn, "%s\r\nQUIT\r\n", command)
	reply, err := io.ReadAll(conn)
	if err != nil {
		b.t.Fatal(err)
	}
	if strings.HasPrefix(string(reply), "-LOADING") { // the server is still creating its topics
		return b.redis(command)
	}
	return strings.Join(strings.Fields(redisLengths.ReplaceAllString(strings.TrimSuffix(string(reply), "+OK\r\n"), "")), " ")
}

func (b *releasedBroker) must(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

func (b *releasedBroker) expect(what string, got, want any) {
	b.t.Helper()
	if diff := cmp.Diff(want, got); diff != "" {
		b.t.Errorf("%s (-want +got):\n%s", what, diff)
	}
}

func (b *releasedBroker) values(topic string) (values []string) {
	b.t.Helper()
	reading, err := b.Read(b.t.Context(), topic, client.FromStart())
	if err != nil {
		b.t.Fatal(err)
	}
	for rec, err := range reading.All() {
		if err != nil {
			b.t.Fatal(err)
		}
		values = append(values, string(rec.Value))
	}
	return values
}

func TestReleasedRedisDataSurvivesUpgrade(t *testing.T) {
	forEachRelease(t, func(t *testing.T, b *releasedBroker) {
		for _, step := range [][2]string{
			{"GET plain", "value"},
			{"TTL plain", ":-1"},
			{"GET expiring", "value"},
			{"EXISTS deleted", ":0"},
			{"INCR number", ":42"},
			{"XRANGE events - +", "1-1 n one 2-1 n two 3-1 n three"},
			{"XPENDING events workers", ":1 2-1 2-1 ada 1"},
			{"XREADGROUP GROUP workers bob STREAMS events >", "events 3-1 n three"},
			{"XADD events 4-* n five", "4-2"},
		} {
			b.expect(step[0], b.redis(step[0]), step[1])
		}
		var ttl int
		if _, err := fmt.Sscanf(b.redis("TTL expiring"), ":%d", &ttl); err != nil || ttl <= 0 || ttl > 3541 {
			t.Errorf("TTL is %d, want the rest of an hour after a minute: %v", ttl, err)
		}
	})
}

func TestReleasedDurableStreamsSurviveUpgrade(t *testing.T) {
	forEachRelease(t, func(t *testing.T, b *releasedBroker) {
		b.http("POST", "stream/chat", "two,", "Content-Type", "text/plain", "Producer-Id", "writer", "Producer-Epoch", "0", "Producer-Seq", "0")
		b.http("POST", "stream/chat", "three", "Content-Type", "text/plain")
		b.expect("stream after a retry and an append", b.http("GET", "stream/chat?offset=-1", ""), "one,two,three")
		b.expect("stream from a kept offset", b.http("GET", "stream/chat?offset="+b.offset, ""), "two,three")
		b.expect("fork", b.http("GET", "stream/branch?offset=-1", ""), "one,other")
	})
}

func TestReleasedTenantsAndIdentitiesSurviveUpgrade(t *testing.T) {
	forEachRelease(t, func(t *testing.T, b *releasedBroker) {
		tenants, err := client.Collect(b.Admin().Tenants(t.Context()))
		if err != nil || len(tenants) != 2 {
			t.Fatalf("tenants: %v, %v", tenants, err)
		}
		b.expect("quota of acme", tenants[0].Quota, client.Quota{"storage": 1 << 30, "topics": 5})
		b.expect("topic of acme", b.values("acme/default/orders"), []string{"for acme"})
		list, err := client.Collect(b.Admin().Identities(t.Context()))
		if err != nil || len(list) != 3 || len(list[0].Tokens) != 1 {
			t.Fatalf("identities: %v, %v", list, err)
		}
		list[0].Tokens = nil
		b.expect("identities and roles", list, []client.Access{
			{Name: "acme/shop", Allow: []string{"read,write:orders"}, Tenant: "acme", Quota: client.Quota{"write-records": 1000}},
			{Name: "archiver", Roles: []string{"backup"}, External: true},
			{Name: "backup", Role: true, Allow: []string{"read:orders"}},
		})
		if allowed, why, err := b.Admin().ExplainAccess(t.Context(), "archiver", "read", "orders"); err != nil || !allowed {
			t.Errorf("the user-defined role backup no longer applies: %s, %v", why, err)
		}
		if grant, err := b.Admin().Grant(t.Context(), client.Access{Name: "acme/shop"}, 0); err != nil || !strings.Contains(grant.URL, "pin="+b.pin) {
			t.Errorf("the pin changed: %v", err)
		}
	})
}

func TestRetriesOfReleasedWritesAreDeduplicated(t *testing.T) {
	forEachRelease(t, func(t *testing.T, b *releasedBroker) {
		message := record.Record{Key: []byte("ada"), Value: []byte("native"), Headers: []record.Header{record.MessageID("native-1")}}
		if _, err := b.Produce(t.Context(), "payments", message); err != nil {
			t.Error(err)
		}
		const path = "topics/payments/records"
		b.http("POST", path, "single", "Idempotency-Key", "single-1")
		b.http("POST", path, "numbered", "Producer-Id", "till", "Producer-Seq", "0")
		b.http("POST", path, `{"key":"ada","value":"line 1"}`+"\n"+`{"key":"ada","value":"line 2"}`+"\n",
			"Content-Type", "application/x-ndjson", "Idempotency-Key", "upload-1")
		b.http("POST", path, "new", "Idempotency-Key", "single-2")
		b.expect("records", b.values("payments"), []string{"native", "single", "numbered", "line 1", "line 2", "new"})

		b.http("POST", "topics/balances/keys/ada/add?delta=5", "", "Idempotency-Key", "add-1")
		b.expect("sum after a retried and a new add", b.http("POST", "topics/balances/keys/ada/add?delta=1", "", "Idempotency-Key", "add-2"), "6")
		b.http("PUT", "topics/profiles/keys/ada", "first", "Idempotency-Key", "put-1")
		b.http("DELETE", "topics/profiles/keys/ada", "", "Idempotency-Key", "delete-1")
		b.expect("value after a retried put and delete", b.http("GET", "topics/profiles/keys/ada", ""), "second")
	})
}
