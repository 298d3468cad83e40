//go:build oracle

package kafkaoracle

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/internal/cli/devcluster"
)

// waitTimeout only ends a step that hangs.
const waitTimeout = 2 * time.Minute

// cluster is a set of brokers, of either Kafka or Quire.
type cluster struct {
	name      string
	addrs     []string
	processes []*devcluster.Process
}

// kafkaSettings leaves the defaults of all topic configs alone, because they are compared.
const kafkaSettings = `process.roles=broker,controller
node.id=1
listeners=PLAINTEXT://%[1]s,CONTROLLER://%[2]s
controller.listener.names=CONTROLLER
controller.quorum.voters=1@%[2]s
broker.session.timeout.ms=120000
log.dirs=%[3]s/data
auto.create.topics.enable=false
log.cleaner.backoff.ms=200
log.cleaner.dedupe.buffer.size=4000000
log.retention.check.interval.ms=1000
log.initial.task.delay.ms=1000
group.initial.rebalance.delay.ms=0
offsets.topic.num.partitions=1
offsets.topic.replication.factor=1
transaction.state.log.num.partitions=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
transaction.abort.timed.out.transaction.cleanup.interval.ms=500
`

func startKafka(t *testing.T, moreSettings string) *cluster {
	c := &cluster{name: "Kafka", addrs: []string{*kafkaAddr}}
	if *kafkaAddr == "" {
		port, err := devcluster.FreePort(1)
		must(t, err)
		dir := t.TempDir()
		settings := dir + "/server.properties"
		c.addrs[0] = loopback(port)
		must(t, os.WriteFile(settings, fmt.Appendf(nil, kafkaSettings+moreSettings, c.addrs[0], loopback(port+1), dir), 0o600))
		format := java("kafka.tools.StorageTool", "format", "--cluster-id=b3JhY2xlLWNsdXN0ZXItMQ", "--config", settings)
		if out, err := exec.CommandContext(t.Context(), format[0], format[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("cannot format Kafka's directory; are its jars in CLASSPATH? %v\n%s", err, out)
		}
		c.launch(t, dir+"/log", java("kafka.Kafka", settings))
	}
	c.awaitBrokers(t)
	return c
}

func java(args ...string) []string {
	return append([]string{
		"java", "-Xmx512m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC",
		"-Dlog4j.provider=org.apache.logging.log4j.simple.internal.SimpleProvider", "-Dlog4j2.simplelogLevel=WARN",
	}, args...)
}

func startQuire(t *testing.T, nodes int) *cluster {
	if os.Getenv("QUIRE") == "" {
		t.Fatal("QUIRE must be the path of the quire program")
	}
	port, err := devcluster.FreePort(nodes)
	must(t, err)
	c, dir := &cluster{name: "Quire"}, t.TempDir()
	must(t, os.WriteFile(dir+"/secret", []byte(rand.Text()+rand.Text()), 0o600))
	var peers []string
	for i := range nodes {
		peers, c.addrs = append(peers, loopback(port+10*i+1)), append(c.addrs, loopback(port+10*i+2))
	}
	for i := range nodes {
		// With this much memory, the Kafka port admits more than a range's backlog.
		line := []string{
			os.Getenv("QUIRE"), "serve", "--node", fmt.Sprint("n", i), "--data", fmt.Sprint(dir, "/n", i), "--memory", "2GiB",
			"--listen", loopback(port + 10*i), "--http", "off", "--kafka", c.addrs[i],
		}
		if nodes > 1 {
			line = append(line, "--peer", peers[i], "--join", strings.Join(peers, ","), "--secret-file", dir+"/secret")
		}
		c.launch(t, fmt.Sprint(dir, "/log", i), line)
	}
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	for _, p := range c.processes {
		_, err := p.Ready(ctx)
		must(t, err)
	}
	c.awaitBrokers(t)
	return c
}

func (c *cluster) launch(t *testing.T, log string, line []string) {
	p, err := devcluster.Start(devcluster.Command{Line: line, Env: []string{"CLASSPATH=" + os.Getenv("CLASSPATH")}, Log: log})
	must(t, err)
	c.processes = append(c.processes, p)
	t.Cleanup(func() {
		if p.Kill(); t.Failed() {
			t.Logf("the end of the log of a %s broker:\n%s", c.name, p.LogTail(10))
		}
	})
}

// awaitBrokers waits until each broker lists all of them.
func (c *cluster) awaitBrokers(t *testing.T) {
	for _, addr := range c.addrs {
		await(t, "the brokers of "+c.name, func() bool {
			conn := &conn{addr: addr}
			defer conn.close()
			resp, err := conn.roundTrip(&kmsg.MetadataRequest{Version: 1, Topics: []kmsg.MetadataRequestTopic{}})
			return err == nil && len(resp.(*kmsg.MetadataResponse).Brokers) == len(c.addrs)
		})
	}
}

func loopback(port int) string { return fmt.Sprint("127.0.0.1:", port) }

func await(t *testing.T, what string, done func() bool) {
	t.Helper()
	for deadline, pause := time.Now().Add(waitTimeout), 5*time.Millisecond; !done(); pause = min(2*pause, 250*time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting for %s", what)
		}
		<-time.After(pause)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
