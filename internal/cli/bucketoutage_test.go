package cli_test

import (
	"bytes"
	"context"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/cli"
	"github.com/quirelog/quire/internal/server/daemon"
	"github.com/quirelog/quire/internal/storage/objstore"
	"github.com/quirelog/quire/internal/testing/faultbucket"
)

func TestGroupMemberFailsWhileBucketIsDown(t *testing.T) {
	t.Parallel()
	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	bucket, ready, ended := faultbucket.New(), make(chan string, 1), make(chan error, 1)
	cfg := daemon.Config{
		Node: node.Config{Dir: t.TempDir(), Bucket: bucket, MaintenanceInterval: 10 * time.Millisecond}, Listen: "127.0.0.1:0",
		Ready: func(native, _, _ net.Addr) { ready <- native.String() },
	}
	go func() { ended <- daemon.Run(ctx, cfg) }()
	var environ []string
	select {
	case addr := <-ready:
		environ = []string{"QUIRE_ADDR=" + addr}
	case err := <-ended:
		stop()
		t.Fatal(err)
	}
	defer func() {
		stop()
		<-ended
	}()
	run := func(input string, args ...string) string {
		t.Helper()
		var stdout, stderr bytes.Buffer
		if exit := cli.Main(ctx, args, strings.NewReader(input), &stdout, &stderr, environ); exit != 0 {
			t.Fatalf("%v: exit status %d: %s", args, exit, &stderr)
		}
		return stdout.String()
	}
	run("", "topic", "create", "t", "--segment-bytes", "64KiB", "--local-bytes", "1")
	for ticks := time.Tick(20 * time.Millisecond); !strings.Contains(run("", "topic", "describe", "t"), "released"); <-ticks {
		run(strings.Repeat("x", 40<<10)+"\n", "produce", "t")
	}
	bucket.Fail(objstore.ErrDenied)

	var stderr bytes.Buffer
	exit := cli.Main(ctx, []string{"consume", "t", "--group", "g", "--timeout", "2s"}, nil, io.Discard, &stderr, environ)
	if exit == 0 || !strings.Contains(stderr.String(), "access denied") {
		t.Errorf("exit status %d, stderr %q; want the bucket's error", exit, &stderr)
	}
}
