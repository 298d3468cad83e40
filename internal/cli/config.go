package cli

import (
	"bytes"
	"cmp"
	"errors"
	"log/slog"
	"math"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/knadh/koanf/providers/confmap"
	"github.com/knadh/koanf/providers/env/v2"
	"github.com/knadh/koanf/v2"
	"github.com/spf13/pflag"

	"github.com/quirelog/quire/internal/auth/oidc"
	"github.com/quirelog/quire/internal/auth/rotation"
	"github.com/quirelog/quire/internal/base/membudget"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/internal/server/authz"
	"github.com/quirelog/quire/internal/server/daemon"
	"github.com/quirelog/quire/internal/server/redis"
)

// setting describes one setting of serve. Its name is used as the flag, as the key in the configuration file
// and, in the form QUIRE_NAME, as the environment variable.
type setting struct{ name, fallback, usage string }

// takesList reports whether a setting has several values. They are separated by commas, or are a list in the file.
func takesList(name string) bool {
	return takesPairs(name) || name == "join" || name == "http-host" || name == "http-cors"
}

// takesPairs reports whether the values of a setting have the form NAME=VALUE, so that they may be a map in the file.
func takesPairs(name string) bool { return name == "attr" || name == "redis-topics" }

// serveSettings returns all settings of serve with their defaults and help texts.
func serveSettings() []setting {
	host, _ := os.Hostname()
	return []setting{
		{"data", "./quire-data", "data directory; created if it does not exist"},
		{"listen", defaultAddr, "listen address (HOST:PORT) for the native protocol"},
		{
			"http", "127.0.0.1:4680",
			"listen address (HOST:PORT) for the HTTP API, /healthz, /readyz and /metrics; off disables it",
		},
		{"redis", "off", "listen address (HOST:PORT) for Redis clients, such as 127.0.0.1:6379; off disables it"},
		{"redis-topics", "", "maps Redis key prefixes to topics, as prefix=topic separated by commas; use a cache " +
			"for strings and a log with a key index for streams"},
		{"kafka", "off", "listen address (HOST:PORT) for Kafka clients, such as 127.0.0.1:9092; off disables it"},
		{"kafka-advertise", "", "HOST or HOST:PORT at which Kafka clients reach this node; by default the host of advertise " +
			"or kafka, and the port of kafka"},
		{"kafka-external", "off", "second listen address (HOST:PORT) for Kafka clients that reach the nodes under other addresses, " +
			"as from outside a container network; off disables it"},
		{"kafka-external-advertise", "", "HOST or HOST:PORT at which the clients of kafka-external reach this node; by default the host of " +
			"advertise or kafka-external, and the port of kafka-external"},
		{"kafka-auto-create", "off", "number of partitions of a topic that is created when a Kafka client first uses it; " +
			"off creates none"},
		{"http-host", "", "additional host names accepted in HTTP requests, separated by commas; .example.com " +
			"matches all subdomains; IP addresses and localhost are always accepted"},
		{
			"http-cors", "",
			"web origins allowed to call the HTTP API (CORS), separated by commas, such as https://console.example.com",
		},
		{"separate-http-port", "false", "serve the HTTP API only on the HTTP port; by default a broker with TLS also serves it on the native port"},
		{"node", cmp.Or(host, "quire"), "name of this node in logs and responses; must be unique in the cluster"},
		{
			"peer", "127.0.0.1:4601",
			"listen address (HOST:PORT) for traffic from other brokers of the cluster; requires secret-file",
		},
		{"join", "", "peer addresses of the cluster's nodes, separated by commas and the same on every node; if no " +
			"node has data, the first one bootstraps the cluster"},
		{"found-with", "", "number of nodes in join that must be running and empty to bootstrap a cluster; at " +
			"least a majority, by default all"},
		{"secret-file", "", "file with the shared secret that authenticates the brokers of a cluster, by default " +
			"the systemd credential named secret; a file with .next appended holds its successor; without one the broker runs standalone"},
		{"attr", "", "attributes of this node, as name=value separated by commas; replicas are spread across the " +
			"values of zone, or of the attribute that a topic selects"},
		{"advertise", "", "address (HOST or HOST:PORT) that clients and other brokers use to reach this broker, if " +
			"it differs from the listen address"},
		{"admin-token-file", "", "file with the first administrator's NAME.TOKEN, from quire config secrets; used only " +
			"at the cluster's first start; by default the broker generates one"},
		{"monitor-token-file", "", "like admin-token-file, for an identity with the role monitor"},
		{"backup-token-file", "", "like admin-token-file, for an identity with the role backup"},
		{"ca-keypair-file", "", "file with the certificate and key of the cluster's CA, from quire config secrets; " +
			"used only at the cluster's first start; by default the broker generates them"},
		{"tls-cert", "", "TLS certificate file (PEM) for clients that do not connect with the cluster's URL; " +
			"reloaded when it changes"},
		{"tls-key", "", "private key file (PEM) for tls-cert"},
		{"tls-client-ca", "", "CA certificate file (PEM) for authenticating clients by certificate (mutual TLS)"},
		{"oidc-issuer", "", "URL of the OpenID Connect provider whose tokens authenticate clients"},
		{"oidc-audience", "", "audience (aud claim) that OpenID Connect tokens must have"},
		{"oidc-claim", "sub", "OpenID Connect token claim that holds the identity's name, such as email"},
		{"oidc-assume-email-verified", "false", "with oidc-claim email, accept tokens that have no email_verified claim, such as those of Microsoft Entra ID"},
		{"oidc-token-file", "", "file with a bearer token for fetching the provider's discovery document and keys, such as a Kubernetes service account token"},
		{
			"oidc-ca-file", "",
			"CA certificate file (PEM) for verifying the OpenID Connect provider; by default the system's CAs",
		},
		{"audit", "", "audit log file, by default audit.jsonl in the data directory; off disables it"},
		{
			"secure", "false",
			"require TLS and authentication on loopback addresses too; other addresses require them by default",
		},
		{"insecure", "false", "disable TLS and authentication on all addresses, including those reachable from the network"},
		{"view-needs-share", "false", "show groups, queues, jobs and dead letters only to identities with the permission share; by default " +
			"read is enough; set it on every node"},
		{"memory", "auto", "memory budget that sizes all caches and buffers, such as 512MiB or 4GiB; auto is 80% of " +
			"the container's limit or the machine's memory; at least 128MiB, 256MiB with the Redis or Kafka port, and 512MiB with both"},
		{"bucket", "", "bucket for tiered topics and recovery manifests, as s3://BUCKET/PREFIX and the same on every node; " +
			"by default none"},
		{"bucket-grace", "24h", "how long an object stays in the bucket after its records were deleted"},
		{"bucket-recovery-interval", "1m", "how often the cluster copies its untiered data and a recovery manifest to the " +
			"bucket; off disables it"},
		{"bucket-endpoint", "", "URL of the object store, by default from AWS_ENDPOINT_URL, or else Amazon S3"},
		{"bucket-region", "", "region of the bucket, by default from AWS_REGION, or else us-east-1"},
		{"bucket-credentials-file", "", "file with the bucket's keys in the format of ~/.aws/credentials, reloaded when it " +
			"changes; by default the keys come from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or from that file"},
		{"bucket-use-role", "false", "use the AWS role of the instance, task or pod if the bucket has no keys"},
		{"log-format", "text", "log format: text or json"},
		{"log-level", "info", "minimum log level: debug, info, warn or error"},
	}
}

// serveConfig is the configuration of serve, merged from all sources.
type serveConfig struct {
	data, listen, http, redis, node  string
	redisPrefixes                    []redis.Prefix
	kafka                            daemon.KafkaConfig
	httpHosts, httpOrigins           []string
	cluster                          *daemon.ClusterConfig // nil for a standalone broker
	insecure, secure                 bool
	separateHTTPPort, viewNeedsShare bool
	advertise, audit                 string
	files                            tlsconf.Files
	provider                         oidc.Config
	initialAccess                    authz.InitialAccess
	memory                           membudget.Shares
	bucket                           bucketConfig
	logLevel                         slog.Leveler
	logJSON                          bool
}

func (c *serveConfig) servers() membudget.Servers {
	return membudget.Servers{HTTP: c.http != "", Redis: c.redis != "", Kafka: c.kafka.Listen != ""}
}

// addSettingFlags defines --config and a flag for each setting.
func addSettingFlags(flags *pflag.FlagSet) {
	flags.String("config", "", "YAML configuration file")
	for _, s := range serveSettings() {
		s.addFlag(flags)
	}
}

func (s setting) addFlag(flags *pflag.FlagSet) {
	if s.fallback == "false" {
		flags.Bool(s.name, false, s.usage)
	} else {
		flags.String(s.name, s.fallback, s.usage)
	}
}

// mergedSettings holds the text of every setting and where it came from.
type mergedSettings struct {
	*koanf.Koanf
	// file is the path of the configuration file, or empty.
	file    string
	sources map[string]settingSource
}

// settingSource names where a value came from. The names appear in JSON output and are stable.
type settingSource string

const (
	fromDefault     settingSource = "default"
	fromFile        settingSource = "file"
	fromEnvironment settingSource = "environment"
	fromFlag        settingSource = "flag"
	fromCredential  settingSource = "credential"
)

// mergeSettings merges the settings without validating their values. In decreasing precedence, the sources are flags,
// the environment, the configuration file and the defaults. flags must define --config, but may lack settings.
func (a *app) mergeSettings(flags *pflag.FlagSet) (mergedSettings, error) {
	m := mergedSettings{Koanf: koanf.New("."), sources: map[string]settingSource{}}
	m.file = cmp.Or(flags.Lookup("config").Value.String(), a.getenv("QUIRE_CONFIG", ""))
	defaults, named := map[string]any{}, map[string]any{}
	for _, s := range serveSettings() {
		defaults[s.name] = s.fallback
		if flags.Changed(s.name) {
			named[s.name] = flags.Lookup(s.name).Value.String()
		}
	}
	var inFile map[string]any
	if m.file != "" {
		var err error
		if inFile, err = settingsFile(m.file, defaults); err != nil {
			return m, err
		}
	}
	variables, err := env.Provider(".", env.Opt{
		Prefix:      envPrefix,
		EnvironFunc: func() []string { return a.environ },
		TransformFunc: func(name, value string) (string, any) {
			name = strings.ReplaceAll(strings.ToLower(strings.TrimPrefix(name, envPrefix)), "_", "-")
			if _, known := defaults[name]; !known || value == "" {
				return "", nil
			}
			return name, value
		},
	}).Read()
	err = errors.Join(err, m.override(fromDefault, defaults), m.override(fromFile, inFile),
		m.override(fromEnvironment, variables), m.override(fromFlag, named))
	if err != nil || m.String("secret-file") != "" {
		return m, err
	}
	if path := credential(a.environ, "secret"); path != "" {
		err = m.override(fromCredential, map[string]any{"secret-file": path})
	}
	return m, err
}

func (m *mergedSettings) override(source settingSource, values map[string]any) error {
	if len(values) == 0 {
		return nil
	}
	for name := range values {
		m.sources[name] = source
	}
	return m.Load(confmap.Provider(values, ""), nil)
}

// settingVariable returns the environment variable of a setting.
func settingVariable(name string) string {
	return envPrefix + strings.ToUpper(strings.ReplaceAll(name, "-", "_"))
}

// credential returns the path of the named systemd credential, or "" if it is missing or blank. Credentials are
// how systemd passes a secret to a sandboxed service.
func credential(environ []string, name string) string {
	for _, pair := range environ {
		if dir, ok := strings.CutPrefix(pair, "CREDENTIALS_DIRECTORY="); ok && dir != "" {
			path := filepath.Join(dir, name)
			if text, err := os.ReadFile(path); err == nil && len(bytes.TrimSpace(text)) > 0 {
				return path
			}
		}
	}
	return ""
}

const envPrefix = "QUIRE_"

// parseConfig parses and validates the merged settings, which are all strings.
func parseConfig(k *koanf.Koanf) (cfg serveConfig, err error) {
	text := k.String
	cfg = serveConfig{data: text("data"), listen: text("listen"), node: text("node")}
	cfg.http, cfg.redis = optionalAddress(text("http")), optionalAddress(text("redis"))
	if cfg.redisPrefixes, err = parsePrefixes(text("redis-topics")); err != nil {
		return cfg, err
	}
	if cfg.kafka, err = parseKafka(text); err != nil {
		return cfg, err
	}
	if cfg.memory, err = parseMemory(text("memory"), cfg.servers()); err != nil {
		return cfg, err
	}
	if cfg.data == "" {
		return cfg, usage("data must not be empty")
	}
	if cfg.listen == "" {
		return cfg, withHint(usage("listen must not be empty"), "use HOST:PORT, or omit the setting for the default %s", defaultAddr)
	}
	cfg.httpHosts, cfg.httpOrigins = commaList(text("http-host")), commaList(text("http-cors"))
	if cfg.cluster, err = parseCluster(text); err != nil {
		return cfg, err
	}
	for _, s := range []struct {
		name string
		on   *bool
	}{{"insecure", &cfg.insecure}, {"secure", &cfg.secure}, {"separate-http-port", &cfg.separateHTTPPort}, {"view-needs-share", &cfg.viewNeedsShare}} {
		if *s.on, err = strconv.ParseBool(text(s.name)); err != nil {
			return cfg, usage("%s must be true or false, got %q", s.name, text(s.name))
		}
	}
	if cfg.secure && cfg.insecure {
		return cfg, usage("secure and insecure are mutually exclusive")
	}
	cfg.advertise = text("advertise")
	cfg.provider = oidc.Config{
		Issuer: text("oidc-issuer"), Audience: text("oidc-audience"), Claim: text("oidc-claim"),
		TokenFile: text("oidc-token-file"), CAFile: text("oidc-ca-file"),
	}
	if cfg.provider.AssumeEmailVerified, err = strconv.ParseBool(text("oidc-assume-email-verified")); err != nil {
		return cfg, usage("oidc-assume-email-verified must be true or false, got %q", text("oidc-assume-email-verified"))
	}
	switch cfg.audit = text("audit"); cfg.audit {
	case "":
		cfg.audit = filepath.Join(cfg.data, "audit.jsonl")
	case "off", "false":
		cfg.audit = ""
	}
	cfg.files = tlsconf.Files{Cert: text("tls-cert"), Key: text("tls-key"), ClientCA: text("tls-client-ca")}
	if (cfg.files.Cert == "") != (cfg.files.Key == "") {
		return cfg, usage("tls-cert and tls-key must be set together")
	}
	if cfg.initialAccess, err = parseInitialAccess(text); err != nil {
		return cfg, err
	}
	if cfg.bucket, err = parseBucket(text); err != nil {
		return cfg, err
	}
	if cfg.logLevel, err = parseLogLevel(text("log-level")); err != nil {
		return cfg, err
	}
	switch format := text("log-format"); format {
	case "text", "json":
		cfg.logJSON = format == "json"
	default:
		return cfg, usage("log-format must be text or json, got %q", format)
	}
	return cfg, nil
}

func parseLogLevel(text string) (level slog.Level, err error) {
	if err := level.UnmarshalText([]byte(text)); err != nil {
		return 0, usage("log-level must be debug, info, warn or error, got %q", text)
	}
	return level, nil
}

// parseMemory parses the memory budget and divides it into shares.
func parseMemory(text string, servers membudget.Servers) (membudget.Shares, error) {
	if text == "auto" {
		return daemon.DefaultMemory(servers), nil
	}
	total, err := catalog.ParseSize(text)
	if err != nil || total > math.MaxInt64 {
		return membudget.Shares{}, usage("memory must be auto or a whole number with KiB, MiB, GiB or TiB, such as 512MiB, got %q", text)
	}
	return membudget.Divide(int64(total), servers)
}

func parseKafka(text func(string) string) (cfg daemon.KafkaConfig, err error) {
	cfg.Listen, cfg.Advertise = optionalAddress(text("kafka")), text("kafka-advertise")
	cfg.ExternalListen, cfg.ExternalAdvertise = optionalAddress(text("kafka-external")), text("kafka-external-advertise")
	if partitions := text("kafka-auto-create"); optionalAddress(partitions) != "" {
		if cfg.AutoCreatePartitions, err = strconv.Atoi(partitions); err != nil {
			return cfg, usage("kafka-auto-create must be off or a number of partitions, got %q", partitions)
		}
	}
	return cfg, nil
}

// parsePrefixes parses redis-topics, which maps Redis key prefixes to topics.
func parsePrefixes(text string) (list []redis.Prefix, err error) {
	for _, part := range commaList(text) {
		i := strings.LastIndexByte(part, '=')
		if i < 1 {
			return nil, withHint(usage("redis-topics entries must be PREFIX=TOPIC, got %q", part),
				"for example, session:=sessions stores keys with the prefix session: in the topic sessions")
		}
		name, err := catalog.ParseName(part[i+1:])
		if err != nil {
			return nil, usage("invalid redis-topics entry %q: %w", part, err)
		}
		list = append(list, redis.Prefix{Text: part[:i], Topic: name.Short()})
	}
	return list, nil
}

// optionalAddress returns the listen address of an optional server, or "" if the server is turned off.
func optionalAddress(text string) string {
	if strings.EqualFold(text, "off") || text == "false" {
		return ""
	}
	return text
}

// parseCluster parses the cluster settings. It returns nil for a standalone broker, which is one without a
// secret file.
func parseCluster(text func(string) string) (*daemon.ClusterConfig, error) {
	path := text("secret-file")
	if path == "" {
		if text("join") != "" {
			return nil, withHint(usage("join needs a secret-file"), "give every broker of the cluster a file with the same secret")
		}
		if text("found-with") != "" {
			return nil, withHint(usage("found-with needs a secret-file"), "give every broker of the cluster a file with the same secret")
		}
		if text("attr") != "" {
			return nil, withHint(usage("attr needs a secret-file"),
				"attributes control replica placement in a cluster; omit them for a standalone broker")
		}
		return nil, nil
	}
	files, err := readClusterSecrets(path)
	if err != nil {
		return nil, err
	}
	c := &daemon.ClusterConfig{
		Name: text("node"), Peer: text("peer"), Attributes: map[string]string{},
		Secret: files.Secret, ReadSecrets: func() (rotation.Files, error) { return readClusterSecrets(path) },
	}
	for _, addr := range commaList(text("join")) {
		if _, port, err := net.SplitHostPort(addr); err != nil || port == "" {
			return nil, withHint(usage("join addresses must be HOST:PORT, got %q", addr), "list the --peer addresses of the cluster's brokers")
		}
		if !slices.Contains(c.Join, addr) {
			c.Join = append(c.Join, addr)
		}
	}
	if c.FoundWith, err = parseFoundWith(text("found-with"), len(c.Join)); err != nil {
		return nil, err
	}
	for _, a := range commaList(text("attr")) {
		name, value, ok := strings.Cut(a, "=")
		if !ok || name == "" {
			return nil, usage("attr entries must be name=value, got %q", a)
		}
		if value != "" { // a template such as zone=$ZONE yields an empty value where the zone is unknown
			c.Attributes[name] = value
		}
	}
	return c, nil
}

// parseFoundWith parses found-with, the number of listed nodes required to bootstrap a cluster. It returns 0 if
// the setting is absent.
func parseFoundWith(text string, listed int) (int, error) {
	if text == "" {
		return 0, nil
	}
	if listed == 0 {
		return 0, withHint(usage("found-with needs join"), "list the peer addresses of all nodes in join, the same on every node")
	}
	n, err := strconv.Atoi(text)
	if majority := listed/2 + 1; err != nil || n < majority || n > listed {
		return 0, withHint(usage("found-with must be between %d and %d, got %q", majority, listed, text),
			"found-with counts addresses in join; with less than a majority, two separate clusters could be bootstrapped")
	}
	return n, nil
}

// commaList splits a comma-separated list and trims the spaces around each item.
func commaList(text string) (parts []string) {
	for _, part := range strings.FieldsFunc(text, func(r rune) bool { return r == ',' }) {
		parts = append(parts, strings.TrimSpace(part))
	}
	return parts
}
