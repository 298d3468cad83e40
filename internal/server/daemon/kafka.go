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
	// ExternalListen and ExternalAdvertise are the same for a second listener, whose clients reach the nodes under other addresses.
	ExternalListen, ExternalAdvertise string
	// AutoCreatePartitions is the number of partitions of the topics that clients create by using them. 0 disables that.
	AutoCreatePartitions int
}

func (c *KafkaConfig) check() error {
	if c.AutoCreatePartitions < 0 || c.AutoCreatePartitions > api.MaxPartitions {
		return status.New(status.UsageError, "kafka-auto-create must be off or between 1 and %d partitions, got %d", api.MaxPartitions, c.AutoCreatePartitions)
	}
	if c.ExternalListen != "" && c.Listen == "" {
		return status.New(status.UsageError, "kafka-external adds a second listener: set kafka too, or use only kafka and kafka-advertise")
	}
	if c.ExternalAdvertise != "" && c.ExternalListen == "" {
		return status.New(status.UsageError, "kafka-external-advertise needs a listener: set kafka-external to its HOST:PORT")
	}
	return cmp.Or(checkKafkaAdvertise("kafka-advertise", c.Advertise), checkKafkaAdvertise("kafka-external-advertise", c.ExternalAdvertise))
}

func checkKafkaAdvertise(setting, address string) error {
	if address == "" {
		return nil
	}
	host, port := splitAdvertised(address)
	ip := net.ParseIP(host)
	if n, err := strconv.ParseUint(cmp.Or(port, "1"), 10, 16); err != nil || n == 0 || host == "" || ip.IsUnspecified() || ip == nil && !isHostName(host) {
		return status.New(status.UsageError, "%s must be a HOST or HOST:PORT that clients can reach, got %q", setting, address)
	}
	return nil
}

// isHostName reports whether host could be a name. It catches Kafka's own form of the setting, PLAINTEXT://HOST:PORT.
func isHostName(host string) bool { return !strings.ContainsAny(host, ":/, ") }

// listenKafka opens the Kafka listeners that are configured.
func (d *daemon) listenKafka() (err error) {
	for l, address := range [...]string{api.KafkaMain: d.cfg.Kafka.Listen, api.KafkaExternal: d.cfg.Kafka.ExternalListen} {
		if address != "" && err == nil {
			d.kafkaListeners[l], err = d.cfg.OpenListener(address)
		}
	}
	return err
}

// kafkaAddress returns the address that the Kafka server reports to the clients of a listener, or "" if that is off. They
// connect to it after their first request.
func (d *daemon) kafkaAddress(l api.KafkaListener) string {
	listen, advertise := d.cfg.Kafka.Listen, d.cfg.Kafka.Advertise
	if l == api.KafkaExternal {
		listen, advertise = d.cfg.Kafka.ExternalListen, d.cfg.Kafka.ExternalAdvertise
	}
	address := d.advertisedAddr(d.kafkaListeners[l], listen)
	if host, port := splitAdvertised(advertise); host != "" && address != "" {
		_, own := splitAdvertised(address)
		return net.JoinHostPort(host, cmp.Or(port, own))
	}
	return address
}

// withKafkaAddresses returns the node's attributes with the addresses of its Kafka listeners.
func (d *daemon) withKafkaAddresses(attrs map[string]string) (_ map[string]string, err error) {
	for _, l := range []api.KafkaListener{api.KafkaMain, api.KafkaExternal} {
		if address := d.kafkaAddress(l); address != "" && err == nil {
			attrs, err = l.Register(attrs, address)
		}
	}
	return attrs, err
}

func (d *daemon) openKafka(authenticator) (err error) {
	if d.kafkaListeners[api.KafkaMain] == nil {
		return nil
	}
	for l, ln := range d.kafkaListeners {
		if ln != nil && d.authRequired {
			d.kafkaListeners[l] = d.withTLS(ln)
		}
	}
	d.kafka, err = kafka.New(kafka.Config{
		Service: d.service, Address: d.kafkaAddress(api.KafkaMain), ExternalAddress: d.kafkaAddress(api.KafkaExternal),
		AutoCreatePartitions: d.cfg.Kafka.AutoCreatePartitions, Log: d.cfg.Node.Log, Registerer: d.cfg.Node.Registry,
		MaxConnections: min(d.connections, maxPortConnections), MemoryBytes: d.cfg.Node.Memory.Kafka,
	})
	return err
}

func (d *daemon) serveKafka() {
	if ln := d.kafkaListeners[api.KafkaMain]; ln != nil {
		d.run("kafka", func() error { return d.kafka.Serve(ln) })
	}
	if ln := d.kafkaListeners[api.KafkaExternal]; ln != nil {
		d.run("kafka-external", func() error { return d.kafka.ServeExternal(ln) })
	}
}
