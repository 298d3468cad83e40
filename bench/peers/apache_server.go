package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/cli/delay"
	"github.com/quirelog/quire/internal/cli/devcluster"
)

// apacheConfig is the template of a broker's settings. The last two remove a deleted topic's files before the next run.
// The delay is not zero, because it is also the period of the task that looks for such files.
const apacheConfig = `process.roles=broker,controller
node.id=%d
listeners=PLAINTEXT://%s,CONTROLLER://%s
advertised.listeners=PLAINTEXT://%s,CONTROLLER://%s
controller.listener.names=CONTROLLER
controller.quorum.voters=%s
log.dirs=%s
min.insync.replicas=%d
log.initial.task.delay.ms=0
log.segment.delete.delay.ms=100
`

// apacheInstallation locates Apache Kafka and the Java runtime.
type apacheInstallation struct {
	java, classpath string
	// extraConfig is appended to apacheConfig.
	extraConfig string
}

func (a *apacheInstallation) addFlags(flags *flag.FlagSet) {
	flags.StringVar(&a.java, "java", "java", "Java runtime")
	flags.StringVar(&a.classpath, "classpath", os.Getenv("CLASSPATH"), "class path with Kafka's jars")
}

var brokerJar = regexp.MustCompile(`^kafka_[\d.]+-([\d.]+)\.jar$`)

// version describes the versions of Kafka and Java.
func (a apacheInstallation) version(ctx context.Context) (string, error) {
	for _, entry := range filepath.SplitList(a.classpath) {
		jars, _ := filepath.Glob(entry) // a malformed entry names no jar
		for _, jar := range jars {
			if match := brokerJar.FindStringSubmatch(filepath.Base(jar)); match != nil {
				java, err := output(ctx, "", a.java, "--version")
				if err != nil {
					return "", fmt.Errorf("install Java or name it with -java: %w", err)
				}
				java, _, _ = strings.Cut(java, "\n")
				return match[1] + ", on " + java, nil
			}
		}
	}
	return "", errors.New("the class path has no Kafka broker, such as kafka_2.13-3.9.1.jar; name Kafka's jars with -classpath")
}

// javaArgs returns the JVM's options, followed by args.
func (a apacheInstallation) javaArgs(args ...string) []string {
	return append([]string{
		"-cp", a.classpath,
		// The heap and the collector are those of Kafka's start script.
		"-Xms1G", "-Xmx1G", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35", "-XX:MaxInlineLevel=15",
		// compilerTime would miss the threads that have exited.
		"-XX:-UseDynamicNumberOfCompilerThreads",
		"-Dlog4j.provider=org.apache.logging.log4j.simple.internal.SimpleProvider", "-Dlog4j2.simplelogLevel=WARN",
	}, args...)
}

// start starts a cluster behind the network. Each broker is also a controller. After an error, the caller must still stop
// the returned nodes.
func (a apacheInstallation) start(ctx context.Context, parent string, nodes int, network *delay.Network) (deployment, error) {
	port, err := devcluster.FreePort(nodes)
	if err != nil {
		return nil, err
	}
	brokers, err := endpointsOf(port, nodes, network)
	if err != nil {
		return nil, err
	}
	controllers, err := endpointsOf(port+1, nodes, network)
	if err != nil {
		return nil, err
	}
	var voters []string
	for i, c := range controllers {
		voters = append(voters, fmt.Sprintf("%d@%s", i, c.advertised))
	}
	ctx, cancel := withTimeout(ctx, 2*startTimeout) // each node runs two JVMs in turn
	defer cancel(nil)
	d := make(deployment, nodes)
	var starting errgroup.Group
	for i := range d {
		name := fmt.Sprint("kafka-", i+1)
		d[i] = node{name: name, dir: filepath.Join(parent, name), addrs: map[protocol]string{protocolKafka: brokers[i].advertised}, stop: func() {}}
		config := fmt.Appendf(nil, apacheConfig, i, brokers[i].listen, controllers[i].listen, brokers[i].advertised,
			controllers[i].advertised, strings.Join(voters, ","), d[i].dir, nodes/2+1)
		starting.Go(func() error { return a.startBroker(ctx, &d[i], append(config, a.extraConfig...), cancel) })
	}
	if err = starting.Wait(); err == nil {
		err = d.awaitBrokers(ctx)
	}
	return d, errors.Join(context.Cause(ctx), err)
}

// startBroker formats the node's directory and starts its process. It calls exited when the process ends.
func (a apacheInstallation) startBroker(ctx context.Context, n *node, config []byte, exited func(error)) error {
	file := n.dir + ".properties"
	if err := os.WriteFile(file, config, 0o600); err != nil {
		return err
	}
	format := a.javaArgs("-XX:TieredStopAtLevel=1", "kafka.tools.StorageTool", "format", "--cluster-id=cXVpcmUtYmVuY2htYXJrcw", "--config", file)
	if _, err := output(ctx, "", a.java, format...); err != nil {
		return fmt.Errorf("format the directory of %s: %w", n.name, err)
	}
	p, err := devcluster.Start(devcluster.Command{Line: append([]string{a.java}, a.javaArgs("kafka.Kafka", file)...), Log: n.dir + ".log"})
	if err != nil {
		return err
	}
	n.pid, n.stop = p.PID(), p.Kill
	go func() {
		<-p.Exited()
		exited(fmt.Errorf("%s exited: %s", n.name, p.LogTail(logTailLines)))
	}()
	return nil
}

// awaitBrokers waits until Kafka's metadata lists every node under its expected address, so that no client bypasses a
// delaying proxy.
func (d deployment) awaitBrokers(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	c, err := d.dialKafka(ctx, "", promptRetries()...)
	if err != nil {
		return err
	}
	return poll(ctx, func() error {
		resp, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, c.client)
		if err != nil {
			return err
		}
		for _, n := range d {
			addr := n.addrs[protocolKafka]
			if !slices.ContainsFunc(resp.Brokers, func(b kmsg.MetadataResponseBroker) bool { return fmt.Sprint(b.Host, ":", b.Port) == addr }) {
				return fmt.Errorf("the metadata does not list %s at %s", n.name, addr)
			}
		}
		return nil
	})
}
