//go:build ci

package cli_test

import (
	"bytes"
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/cli"
	"github.com/quirelog/quire/internal/server/daemon"
	"github.com/quirelog/quire/internal/storage/objstore"
	"github.com/quirelog/quire/internal/testing/faultbucket"
)

func TestCommandsReportFailingBucket(t *testing.T) {
	t.Parallel()
	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	bucket, ready, ended := faultbucket.New(), make(chan string, 1), make(chan error, 1)
	cfg := daemon.Config{
		Node: node.Config{Dir: t.TempDir(), Bucket: bucket, MaintenanceInterval: 10 * time.Millisecond}, Listen: "127.0.0.1:0",
		Ready: func(at daemon.Addresses) { ready <- at.Native.String() },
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

	expect := func(command string, wantExit int, want ...string) {
		var out bytes.Buffer
		exit := cli.Main(ctx, strings.Fields(command), nil, &out, &out, environ)
		for _, text := range append(want, "access denied") {
			if exit != wantExit || !strings.Contains(out.String(), text) {
				t.Errorf("%s: exit status %d, output %q; want %d and %q", command, exit, &out, wantExit, text)
			}
		}
	}
	var commands sync.WaitGroup
	commands.Go(func() { expect("consume t --timeout 2s", 5, "(unavailable)") })
	commands.Go(func() { expect("consume t --group g --timeout 2s", 5, "(unavailable)") })
	commands.Wait()
	expect("topic describe t", 0, "the bucket is failing")
}
