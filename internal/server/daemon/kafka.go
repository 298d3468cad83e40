package daemon

import (
	"cmp"
	"net"
	"strconv"
	"strings"

	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/internal/server/kafka"
	"github.com/quirelog/quire/status"
)

// KafkaConfig configures the Kafka server.
type KafkaConfig struct {
	// Listen is the server's address, or empty to disable it.
	Listen string
	// Advertise is the HOST or HOST:PORT under which Kafka clients reach this broker. The default is the host of
	// Config.Advertise or of Listen, and the port of Listen.
	Advertise string
	// AutoCreatePartitions is the number of partitions of the topics that clients create by using them. 0 disables that.
	AutoCreatePartitions int
}

func (c *KafkaConfig) check() error {
	if c.AutoCreatePartitions < 0 || c.AutoCreatePartitions > api.MaxPartitions {
		return status.New(status.UsageError, "kafka-auto-create must be off or between 1 and %d partitions, got %d", api.MaxPartitions, c.AutoCreatePartitions)
	}
	if c.Advertise == "" {
		return nil
	}
	host, port := splitAdvertised(c.Advertise)
	ip := net.ParseIP(host)
	if n, err := strconv.ParseUint(cmp.Or(port, "1"), 10, 16); err != nil || n == 0 || host == "" || ip.IsUnspecified() || ip == nil && !isHostName(host) {
		return status.New(status.UsageError, "kafka-advertise must be a HOST or HOST:PORT that clients can reach, got %q", c.Advertise)
	}
	return nil
}

// isHostName reports whether host could be a name. It catches Kafka's own form of the setting, PLAINTEXT://HOST:PORT.
func isHostName(host string) bool { return !strings.ContainsAny(host, ":/, ") }

// kafkaAddress returns the address that the Kafka server reports to clients. They connect to it after their first request.
func (d *daemon) kafkaAddress() string {
	address := d.advertisedAddr(d.kafkaListener, d.cfg.Kafka.Listen)
	if host, port := splitAdvertised(d.cfg.Kafka.Advertise); host != "" {
		_, own := splitAdvertised(address)
		return net.JoinHostPort(host, cmp.Or(port, own))
	}
	return address
}

func (d *daemon) openKafka(authenticator) (err error) {
	if d.kafkaListener == nil {
		return nil
	}
	if d.authRequired {
		d.kafkaListener = d.withTLS(d.kafkaListener)
	}
	d.kafka, err = kafka.New(kafka.Config{
		Service: d.service, Address: d.kafkaAddress(), AutoCreatePartitions: d.cfg.Kafka.AutoCreatePartitions,
		Log: d.cfg.Node.Log, Registerer: d.cfg.Node.Registry,
		MaxConnections: min(d.connections, maxPortConnections), MemoryBytes: d.cfg.Node.Memory.Kafka,
	})
	return err
}
