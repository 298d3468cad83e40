//go:build ci

package daemon

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/storage/objstore"
	"github.com/quirelog/quire/internal/testing/faultbucket"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/record"
)

func TestClientsReadAndInspectTieredTopic(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	bucket, cfg := faultbucket.New(), config(faultfs.New(faultfs.Config{}))
	cfg.Node.Bucket, cfg.Node.MaintenanceInterval = bucket, 10*time.Millisecond
	r := run(t, cfg)
	c := dial(t, r.native)
	await := func(what string, done func() bool) {
		t.Helper()
		for ticks := time.Tick(5 * time.Millisecond); !done(); <-ticks {
			if ctx.Err() != nil {
				t.Fatalf("timed out waiting for %s", what)
			}
		}
	}
	expectBody := func(path string, parts ...string) {
		t.Helper()
		body := getBody(t, r, path)
		for _, part := range parts {
			if !strings.Contains(body, part) {
				t.Errorf("GET %s lacks %s: %s", path, part, body)
			}
		}
	}

	_, err := c.Admin().CreateTopic(ctx, "t", client.TopicConfig{Settings: client.TopicSettings{}.SegmentBytes(64 << 10).LocalAge(time.Hour)})
	must(t, err)
	var want []string
	for i := range 20 {
		want = append(want, fmt.Sprint("k", i))
		_, err := c.Produce(ctx, "t", record.Record{Key: []byte(want[i]), Value: make([]byte, 20<<10)})
		must(t, err)
	}
	_, err = c.Admin().AlterTopic(ctx, "t", client.TopicSettings{}.LocalBytes(1))
	must(t, err)
	await("the release", func() bool {
		d, err := c.Admin().DescribeTopic(ctx, "t")
		s, statusErr := c.Admin().ClusterStatus(ctx)
		return err == nil && statusErr == nil && d.Ranges[0].Segments[0].Released && s.Bucket.Healthy &&
			s.Bucket.BacklogBytes == 0 && s.Bucket.ReleasedBytes == d.ReleasedBytes()
	})
	expectBody("/v1/topics/t", `"local_age":"1h"`, `"tiering":{"local_bytes":`, `"in_bucket":true,"released":true`)
	expectBody("/v1/cluster", `"bucket":{"location":"s3://memory/test","healthy":true,"topics":1`)

	bucket.Fail(objstore.ErrDenied)
	// The first diagnosis finds the failure, although no request has failed before it.
	expectBody("/v1/topics/t/why", `"cause":"bucket_unavailable"`, "access denied")
	for _, read := range []struct{ method, path, body string }{
		{http.MethodGet, "records", ""},
		{http.MethodGet, "records?wait=1s", ""},
		{http.MethodPost, "groups/audit/next", `{"wait":"1s"}`},
	} {
		req, err := http.NewRequestWithContext(ctx, read.method, "http://"+r.http+"/v1/topics/t/"+read.path, strings.NewReader(read.body))
		must(t, err)
		resp, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
		must(t, err)
		if must(t, resp.Body.Close()); resp.StatusCode != http.StatusServiceUnavailable {
			t.Errorf("%s %s returned status %d while the bucket fails", read.method, read.path, resp.StatusCode)
		}
	}
	expectBody("/v1/cluster", `"healthy":false`, `"kind":"bucket_failing","severity":"critical"`)
	member, err := c.Group("t", "billing").Join(ctx, client.PollMaxWait(50*time.Millisecond))
	must(t, err)
	defer member.Close()
	if records, err := member.Poll(ctx); len(records) > 0 || err != nil || !strings.Contains(fmt.Sprint(member.PollFailure()), "access denied") {
		t.Errorf("the poll returned %d records and %v, and its failure is %v; want the bucket's error", len(records), err, member.PollFailure())
	}
	if why, err := c.Group("t", "billing").Why(ctx); err != nil || why.Cause != "bucket_unavailable" || !strings.Contains(why.What, "access denied") {
		t.Errorf("the group's diagnosis is %+v, %v; want the bucket's error", why, err)
	}
	expectBody("/v1/topics/t/why?group=billing", `"cause":"bucket_unavailable"`)

	bucket.Inject(nil)
	var polled, claimed []string
	for len(polled) < len(want) {
		records, err := member.Poll(ctx)
		must(t, err)
		for _, rec := range records {
			polled = append(polled, string(rec.Key))
		}
	}
	must(t, member.PollFailure())
	for queue := c.Queue("t", "mail"); len(claimed) < len(want); {
		jobs, err := queue.Claim(ctx, 7)
		must(t, err)
		for _, job := range jobs {
			claimed = append(claimed, string(job.Key))
			must(t, queue.Ack(ctx, job.Receipt))
		}
	}
	if !slices.Equal(polled, want) || !slices.Equal(claimed, want) {
		t.Errorf("the group got %v and the queue %v, want %v", polled, claimed, want)
	}
}
