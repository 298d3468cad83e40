package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/prometheus/procfs"
)

// interrupt is the signal that requests a graceful shutdown.
const interrupt = syscall.SIGTERM

// server is a running server process of a peer system.
type server struct {
	cmd    *exec.Cmd
	url    string
	exited chan struct{}
}

// natsConfig is the nats-server configuration template. It sets only the name, address, storage directory and sync
// policy.
const natsConfig = `server_name: %q
listen: "127.0.0.1:-1"
jetstream {
	store_dir: %q
	%s
}
`

// clusterConfig is the template for the cluster section of the configuration.
const clusterConfig = `cluster {
	name: bench
	listen: %q
	routes: [%s]
}
`

// serverTimeout is the timeout for starting, stopping and waiting on a server.
const serverTimeout = 30 * time.Second

// serveNATSCluster starts the given number of NATS servers with their data in dir. More than one form a cluster.
func serveNATSCluster(ctx context.Context, program, dir string, always bool, nodes int) (servers []*server, err error) {
	cluster := make([]string, max(nodes, 1))
	if nodes > 1 {
		if cluster, err = clusterSections(nodes); err != nil {
			return nil, err
		}
	}
	for i := range cluster {
		s, err := serveNATS(ctx, program, filepath.Join(dir, serverName(i)), serverName(i), cluster[i], always)
		if err != nil {
			stopAll(servers)
			return nil, err
		}
		servers = append(servers, s)
	}
	return servers, nil
}

func serverName(i int) string { return fmt.Sprint("n", i+1) }

// clusterSections returns the cluster section of each server's configuration.
func clusterSections(nodes int) (parts []string, err error) {
	var addrs, routes []string
	for range nodes {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		defer l.Close() // hold the port until all are chosen, so that they differ
		addrs = append(addrs, l.Addr().String())
		routes = append(routes, fmt.Sprintf("%q", "nats://"+l.Addr().String()))
	}
	for _, addr := range addrs {
		parts = append(parts, fmt.Sprintf(clusterConfig, addr, strings.Join(routes, ", ")))
	}
	return parts, nil
}

func stopAll(servers []*server) {
	for _, s := range servers {
		s.stop()
	}
}

// serveNATS starts one NATS server with its data in dir.
func serveNATS(ctx context.Context, program, dir, name, cluster string, always bool) (*server, error) {
	sync := ""
	if always {
		sync = "sync_interval: always"
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	file := filepath.Join(dir, "nats.conf")
	text := fmt.Appendf(nil, natsConfig, name, filepath.Join(dir, "data"), sync)
	if err := os.WriteFile(file, append(text, cluster...), 0o600); err != nil {
		return nil, err
	}
	addr := ""
	return start(ctx, exec.Command(program, "-c", file), func(line string) string {
		if _, after, ok := strings.Cut(line, "Listening for client connections on "); ok {
			addr = strings.TrimSpace(after)
		}
		if strings.HasSuffix(line, "Server is ready") {
			return "nats://" + addr
		}
		return ""
	})
}

// start starts cmd and waits until it is ready. It passes each log line to ready, which returns the server's
// address once it is up.
func start(ctx context.Context, cmd *exec.Cmd, ready func(line string) string) (*server, error) {
	s := &server{cmd: cmd, exited: make(chan struct{})}
	log, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	cmd.Stderr = cmd.Stdout
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	urls := make(chan string, 1)
	go func() {
		defer close(s.exited)
		for lines := bufio.NewScanner(log); lines.Scan(); {
			if url := ready(lines.Text()); url != "" {
				urls <- url
				break
			}
		}
		_, _ = io.Copy(io.Discard, log)
		_ = cmd.Wait()
	}()
	name := filepath.Base(cmd.Path)
	select {
	case s.url = <-urls:
		return s, nil
	case <-s.exited:
		return nil, fmt.Errorf("%s exited before it was ready", name)
	case <-time.After(serverTimeout):
		err = fmt.Errorf("%s was not ready after %s", name, serverTimeout)
	case <-ctx.Done():
		err = ctx.Err()
	}
	s.stop()
	return nil, err
}

// stop shuts the server down gracefully, and kills it after serverTimeout.
func (s *server) stop() {
	_ = s.cmd.Process.Signal(interrupt)
	select {
	case <-s.exited:
	case <-time.After(serverTimeout):
		_ = s.cmd.Process.Kill()
		<-s.exited
	}
}

// usageOf returns the servers' total CPU time and resident memory.
func usageOf(servers []*server) (cpu time.Duration, memory uint64, err error) {
	for _, s := range servers {
		c, m, err := processUsage(s.cmd.Process.Pid)
		if err != nil {
			return 0, 0, err
		}
		cpu, memory = cpu+c, memory+m
	}
	return cpu, memory, nil
}

// processUsage returns the CPU time and resident memory of a process.
func processUsage(pid int) (cpu time.Duration, memory uint64, err error) {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return 0, 0, err
	}
	stat, err := p.Stat()
	if err != nil {
		return 0, 0, err
	}
	return time.Duration(stat.CPUTime() * float64(time.Second)), uint64(stat.ResidentMemory()), nil
}
