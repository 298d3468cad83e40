package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/quirelog/quire/internal/cli/devcluster"
)

const (
	rabbitServer = "rabbitmq-server"
	// debianRabbit starts Debian's server directly. Its wrapper on the PATH would switch to another user and that
	// user's directory.
	debianRabbit = "/usr/lib/rabbitmq/bin/" + rabbitServer
)

// findRabbit returns the absolute path and the version of the named rabbitmq-server, or of the installed one if the
// name is empty. It takes the version from a directory name, because RabbitMQ's own tools leave a process running.
func findRabbit(name string) (program, version string, err error) {
	if name == "" {
		name = rabbitServer
		if _, err := os.Stat(debianRabbit); err == nil {
			name = debianRabbit
		}
	}
	if program, err = exec.LookPath(name); err != nil {
		return "", "", err
	}
	script, err := filepath.EvalSymlinks(program)
	if err != nil {
		return "", "", err
	}
	const prefix = "rabbit-"
	plugins, _ := os.ReadDir(filepath.Join(filepath.Dir(script), "..", "plugins")) // reported below
	for _, p := range plugins {
		if version, ok := strings.CutPrefix(p.Name(), prefix); ok {
			program, err = filepath.Abs(program)
			return program, version, err
		}
	}
	return "", "", fmt.Errorf("%s is not part of a RabbitMQ installation: it has no directory ../plugins/%sVERSION", script, prefix)
}

// rabbitNode is a running RabbitMQ server, with the Erlang port mapper that it requires. It serves only on
// loopback. At startup it also opens and at once closes its distribution port on all addresses, to see that the port
// is free; no setting changes that.
type rabbitNode struct {
	server, epmd *server
	// streamPort is the port of the stream protocol. The server's URL is for AMQP.
	streamPort int
}

// rabbitConfig is the configuration template. The stream plugin advertises the machine's host name by default.
const rabbitConfig = `listeners.tcp.1 = 127.0.0.1:%d
stream.listeners.tcp.1 = 127.0.0.1:%d
stream.advertised_host = 127.0.0.1
log.console = true
log.console.level = info
`

// serveRabbit starts a server with its data in dir.
func serveRabbit(ctx context.Context, program, dir string) (*rabbitNode, error) {
	first, err := devcluster.FreePort(1) // the next nine ports are free too
	if err != nil {
		return nil, err
	}
	amqpPort, epmdPort, distributionPort, streamPort := first, first+1, first+2, first+3
	config, plugins := filepath.Join(dir, "rabbitmq.conf"), filepath.Join(dir, "enabled_plugins")
	if err := os.WriteFile(config, fmt.Appendf(nil, rabbitConfig, amqpPort, streamPort), 0o600); err != nil {
		return nil, err
	}
	if err := os.WriteFile(plugins, []byte("[rabbitmq_stream].\n"), 0o600); err != nil {
		return nil, err
	}
	// conda-forge installs Erlang beside the server, in a directory that need not be on the PATH.
	bin := filepath.Dir(program)
	epmd, err := exec.LookPath(filepath.Join(bin, "epmd"))
	if err != nil {
		epmd = "epmd"
	}
	env := append(os.Environ(), "HOME="+dir, "PATH="+bin+string(os.PathListSeparator)+os.Getenv("PATH"),
		"ERL_EPMD_ADDRESS=127.0.0.1", "ERL_EPMD_PORT="+strconv.Itoa(epmdPort),
		// Unlike the server's own arguments, this also applies to the helper nodes that it starts.
		"ERL_AFLAGS=-kernel inet_dist_use_interface {127,0,0,1}",
		"RABBITMQ_NODENAME=bench@localhost", "RABBITMQ_DIST_PORT="+strconv.Itoa(distributionPort),
		"RABBITMQ_CONF_ENV_FILE=/dev/null", "RABBITMQ_CONFIG_FILE="+config, "RABBITMQ_ENABLED_PLUGINS_FILE="+plugins,
		"RUNNING_UNDER_SYSTEMD=true", // prevents an intermediate shell process
		"RABBITMQ_MNESIA_BASE="+dir, "RABBITMQ_LOG_BASE="+dir, "RABBITMQ_LOGS=-")
	epmdCmd, serverCmd := exec.Command(epmd, "-debug"), exec.Command(program)
	epmdCmd.Env, serverCmd.Env = env, env
	n := &rabbitNode{streamPort: streamPort}
	if n.epmd, err = start(ctx, epmdCmd, func(line string) string { return line }); err != nil {
		return nil, err
	}
	n.server, err = start(ctx, serverCmd, func(line string) string {
		if strings.Contains(line, "Server startup complete") {
			return fmt.Sprintf("amqp://guest:guest@127.0.0.1:%d/", amqpPort)
		}
		return ""
	})
	if err != nil {
		n.epmd.stop()
		return nil, err
	}
	return n, nil
}

// stop stops the server first, which would otherwise start a new port mapper.
func (n *rabbitNode) stop() {
	n.server.stop()
	n.epmd.stop()
}
