package devcluster

import (
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/quirelog/quire/internal/cli/delay"
	"github.com/quirelog/quire/status"
)

// Files in a cluster's directory, which also holds a data directory and a log for each node.
const (
	portsFile  = "ports.json"
	secretFile = "secret"
)

// portsPerNode is the number of consecutive ports reserved for each node. The first portsUsed of them are the
// client, peer and HTTP ports; the rest are spare.
const (
	portsPerNode = 10
	portsUsed    = 3
)

// layout records the size and ports of a cluster. It is persisted, because nodes remember each other's
// addresses across restarts.
type layout struct {
	dir string
	// delayed is set if the nodes are reached through the proxies of a delay.Network.
	delayed bool
	// First is the client port of the first node.
	First int `json:"first_port"`
	Nodes int `json:"nodes"`
}

// readLayout loads a local cluster's node count and first port from dir, or uses the defaults for a new
// cluster. A non-zero argument overrides the corresponding value. However, the cluster cannot shrink, and its
// ports can be changed only while no node has data.
func readLayout(dir string, nodes, first int) (*layout, error) {
	l := &layout{dir: dir}
	text, err := os.ReadFile(filepath.Join(dir, portsFile))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		l.First, l.Nodes = DefaultPort, DefaultNodes
		if nodes == 0 {
			nodes = l.Nodes
		}
		if first == 0 {
			first = l.First
		}
		l.First, l.Nodes = first, nodes
	case err != nil:
		return nil, status.New(status.Internal, "read the cluster layout: %w", err)
	default:
		if err := json.Unmarshal(text, l); err != nil {
			return nil, status.New(status.DataCorrupt, "%s: %w", filepath.Join(dir, portsFile), err)
		}
		if first != 0 && !l.hasData() {
			l.First = first
		}
		if first != 0 && first != l.First {
			return nil, status.New(status.InvalidArgument,
				"the cluster in %s already has the ports starting at %d, and they cannot be changed", dir, l.First)
		}
		if nodes != 0 && nodes < l.Nodes {
			return nil, status.New(status.InvalidArgument, "the cluster in %s already has %d nodes and cannot shrink", dir, l.Nodes)
		}
		l.Nodes = max(l.Nodes, nodes)
	}
	if l.Nodes > MaxNodes || l.Nodes < 1 || l.First < 1 || l.port(l.Nodes, 0) > 1<<16 {
		return nil, status.New(status.InvalidArgument, "invalid cluster of %d nodes starting at port %d: it must "+
			"have 1 to %d nodes, and ports between 1 and 65535",
			l.Nodes, l.First, MaxNodes)
	}
	return l, nil
}

// claim checks that the cluster's ports are free and then saves them in its directory. The check must come
// first, because the ports are fixed once any node has started.
func (l *layout) claim() error {
	if err := l.tryPorts(portsUsed); err != nil {
		return err
	}
	return l.write()
}

// hasData reports whether any node has a data directory, and so may have stored its peers' addresses.
func (l *layout) hasData() bool {
	for i := range l.Nodes {
		if l.has(i) {
			return true
		}
	}
	return false
}

// write creates the cluster directory, the ports file and, if it is missing, the secret.
func (l *layout) write() error {
	if err := os.MkdirAll(l.dir, 0o700); err != nil {
		return status.New(status.Internal, "create the cluster directory: %w", err)
	}
	text, err := json.Marshal(l)
	if err != nil {
		return err
	}
	if err := l.replace(portsFile, append(text, '\n')); err != nil {
		return err
	}
	if _, err := os.Stat(l.secret()); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	secret := make([]byte, 32)
	_, _ = rand.Read(secret) // never fails
	return l.replace(secretFile, []byte(hex.EncodeToString(secret)+"\n"))
}

// replace atomically writes a file in the cluster directory.
func (l *layout) replace(name string, content []byte) error {
	path := filepath.Join(l.dir, name)
	err := os.WriteFile(path+".new", content, 0o600)
	if err == nil {
		err = os.Rename(path+".new", path)
	}
	if err != nil {
		return status.New(status.Internal, "write the cluster layout: %w", err)
	}
	return nil
}

func (l *layout) secret() string { return filepath.Join(l.dir, secretFile) }

func (l *layout) name(i int) string { return fmt.Sprint("n", i+1) }

func (l *layout) data(i int) string { return filepath.Join(l.dir, l.name(i)) }

func (l *layout) log(i int) string { return l.data(i) + ".log" }

func (l *layout) port(i, kind int) int { return l.First + portsPerNode*i + kind }

func (l *layout) addr(i, kind int) string {
	return net.JoinHostPort("127.0.0.1", strconv.Itoa(l.port(i, kind)))
}

// connect puts all nodes behind the network's proxies, if there is a network.
func (l *layout) connect(network *delay.Network) error {
	l.delayed = network != nil
	for i := range l.Nodes {
		for kind := range portsUsed {
			if _, err := network.Proxy(l.addr(i, kind)); err != nil {
				return err
			}
		}
	}
	return nil
}

// advertised returns the address under which others reach a port of node i.
func (l *layout) advertised(i, kind int) string {
	if l.delayed {
		return net.JoinHostPort(delay.Host, strconv.Itoa(l.port(i, kind)))
	}
	return l.addr(i, kind)
}

// flags returns the command-line flags of node i.
func (l *layout) flags(i int) []string {
	flags := []string{
		"--node", l.name(i), "--data", l.data(i), "--secret-file", l.secret(), "--join", l.join(i),
		"--listen", l.addr(i, 0), "--peer", l.addr(i, 1), "--http", l.addr(i, 2),
		"--attr", "zone=" + l.name(i), // one zone per node, so that topics can require several zones
	}
	if l.delayed {
		flags = append(flags, "--advertise", delay.Host)
	}
	return flags
}

// join returns the value of --join for node i: the peer addresses of the other nodes. It is empty for the first
// node, which bootstraps the cluster, unless that node has lost its data while others still have theirs.
func (l *layout) join(i int) string {
	var others []string
	there := false
	for other := range l.Nodes {
		if other != i {
			others = append(others, l.advertised(other, 1))
			there = there || l.has(other)
		}
	}
	if i == 0 && (l.has(0) || !there) {
		return ""
	}
	return strings.Join(others, ",")
}

// has reports whether node i has a data directory.
func (l *layout) has(i int) bool {
	_, err := os.Stat(l.data(i))
	return err == nil
}
