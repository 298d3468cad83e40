//go:build ci

package daemon

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/record"
)

func TestClientsRetryWhileClusterIsReadOnly(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	cfg := config(faultfs.New(faultfs.Config{}))
	cfg.Redis, cfg.Kafka = "127.0.0.1:0", KafkaConfig{Listen: "127.0.0.1:0", AutoCreatePartitions: 1}
	d := run(t, cfg)
	kafka, err := kgo.NewClient(kgo.SeedBrokers(d.kafka), kgo.AllowAutoTopicCreation(), kgo.DefaultProduceTopic("t"), kgo.MetadataMinAge(10*time.Millisecond))
	must(t, err)
	defer kafka.Close()
	must(t, kafka.ProduceSync(ctx, kgo.StringRecord("a")).FirstErr())
	state, err := d.client(t).Admin().SetReadOnly(ctx, true)
	must(t, err)
	if cut, err := d.client(t).Admin().BackupCut(ctx, nil); !cut.Final || !state.Final {
		t.Errorf("got the state %+v, and a cut with Final=%t and %v", state, cut.Final, err)
	}

	var writers errgroup.Group
	c := d.client(t)
	writers.Go(func() error { return kafka.ProduceSync(ctx, kgo.StringRecord("b")).FirstErr() })
	writers.Go(func() error {
		_, err := c.Produce(ctx, "t", record.Record{Value: []byte("c")})
		return err
	})
	conn, err := net.Dial("tcp", d.redis)
	must(t, err)
	defer conn.Close()
	fmt.Fprint(conn, "SET k v\r\nINCR n\r\nGET k\r\nXADD s * a b\r\nMULTI\r\nINCR n\r\nEXEC\r\nQUIT\r\n")
	if reply, _ := io.ReadAll(conn); strings.Count(string(reply), "-TRYAGAIN") != 5 || strings.Count(string(reply), "switchover") != 5 {
		t.Errorf("Redis replied %s", reply)
	}
	for route, want := range map[string]int{
		"GET /readyz": 503, "GET /readyz?in-sync=node": 200, "GET /v1/topics/t/records": 200,
		"POST /v1/topics/t/records": 503, "POST /v1/topics/t/queues/q/claim": 503, "DELETE /v1/topics/t?confirm=t": 503,
	} {
		method, path, _ := strings.Cut(route, " ")
		req, _ := http.NewRequestWithContext(ctx, method, "http://"+d.http+path, strings.NewReader("{}"))
		res, err := http.DefaultClient.Do(req)
		must(t, err)
		body, _ := io.ReadAll(res.Body)
		if _ = res.Body.Close(); res.StatusCode != want || strings.Contains(string(body), "check the address") {
			t.Errorf("%s: got %d %s, want %d", route, res.StatusCode, body, want)
		}
	}
	if state, err = c.Admin().SetReadOnly(ctx, false); err != nil || state != (client.ReadOnlyState{}) {
		t.Fatalf("got %+v and %v, want a writable cluster", state, err)
	}
	must(t, writers.Wait())
	last, err := kafka.ProduceSync(ctx, kgo.StringRecord("d")).First()
	if err != nil || last.Offset != 3 {
		t.Errorf("the fourth record has offset %d and error %v", last.Offset, err)
	}
}
