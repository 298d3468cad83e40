package cli

import (
	"bytes"
	"cmp"
	"log/slog"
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
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/network/tlsconf"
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
		{"data", "./quire-data", "directory of the data; made if it is not there"},
		{"listen", defaultAddr, "address of the native port"},
		{"http", "127.0.0.1:4680", "address of the HTTP port, which has all that clients do, /healthz, /readyz and /metrics; off for none"},
		{"redis", "off", "address of the port for Redis clients, such as 127.0.0.1:6379; off for none"},
		{"redis-topics", "", "topics for keys of Redis clients that begin alike, as prefix=topic separated by commas: a cache for strings, a log with a key index for streams"},
		{"http-host", "", "further names under which HTTP clients reach this broker, separated by commas, or .example.com for all below that; addresses and localhost are known"},
		{"http-cors", "", "origins of the web pages that may use the HTTP port, separated by commas, such as https://console.example.com"},
		{"node", cmp.Or(host, "quire"), "name of this node in logs and answers; in a cluster no other node has it"},
		{"peer", "127.0.0.1:4601", "address at which the other brokers of a cluster reach this one; needs secret-file"},
		{"join", "", "peer addresses of the cluster's nodes, separated by commas, the same on every node; if they are all empty, the first one founds the cluster"},
		{"found-with", "", "how many nodes of join must be up and empty to found a cluster, at least a majority; by default all"},
		{"secret-file", "", "file with the secret that all brokers of a cluster know, by default the systemd credential secret; without one this broker is alone"},
		{"attr", "", "attributes of this node, as name=value separated by commas; copies are spread over the values of zone, or of what a topic names"},
		{"advertise", "", "where clients and other brokers reach this one, HOST or HOST:PORT, if that is not where it listens"},
		{"tls-cert", "", "file with a certificate of your own for clients that do not come with the URL of the cluster; read again when it changes"},
		{"tls-key", "", "file with its key"},
		{"tls-client-ca", "", "file with the authorities of clients that log in by a certificate"},
		{"oidc-issuer", "", "URL of the identity provider (OpenID Connect) whose tokens say who a client is"},
		{"oidc-audience", "", "what its tokens have to be for"},
		{"oidc-claim", "sub", "what its tokens call their holder: a claim, such as email"},
		{"oidc-assume-email-verified", "false", "with oidc-claim email, accept tokens that have no email_verified claim, such as those of Microsoft Entra ID"},
		{"oidc-token-file", "", "file with a bearer token for fetching the provider's discovery document and keys, such as a Kubernetes service account token"},
		{"oidc-ca-file", "", "file with the certificate authorities of the provider; by default those of the system"},
		{"audit", "", "file of who did what and was refused, by default audit.jsonl in the data directory; off for none"},
		{"secure", "false", "TLS and logins on loopback as well; other addresses always have them"},
		{"insecure", "false", "no TLS and no logins, whoever can reach the addresses"},
		{"log-format", "text", "text or json"},
		{"log-level", "info", "debug, info, warn or error"},
	}
}

// serveConfig is the configuration of serve, merged from all sources.
type serveConfig struct {
	data, listen, http, redis, node string
	redisPrefixes                   []redis.Prefix
	httpHosts, httpOrigins          []string
	cluster                         *daemon.ClusterConfig // nil for a standalone broker
	insecure, secure                bool
	advertise, audit                string
	files                           tlsconf.Files
	provider                        oidc.Config
	logLevel                        slog.Level
	logJSON                         bool
}

// loadConfig merges and parses the settings. In decreasing precedence, the sources are flags, the environment,
// the file at path (if not empty) and the defaults.
func loadConfig(flags *pflag.FlagSet, environ []string, path string) (serveConfig, error) {
	k := koanf.New(".")
	settings := serveSettings()
	defaults, named := map[string]any{}, map[string]any{}
	for _, s := range settings {
		defaults[s.name] = s.fallback
		if f := flags.Lookup(s.name); f.Changed {
			named[s.name] = f.Value.String()
		}
	}
	variables := env.Provider(".", env.Opt{
		Prefix:      envPrefix,
		EnvironFunc: func() []string { return environ },
		TransformFunc: func(name, value string) (string, any) {
			name = strings.ReplaceAll(strings.ToLower(strings.TrimPrefix(name, envPrefix)), "_", "-")
			if _, known := defaults[name]; !known || value == "" {
				return "", nil
			}
			return name, value
		},
	})
	if err := k.Load(confmap.Provider(defaults, ""), nil); err != nil {
		return serveConfig{}, err
	}
	if path != "" {
		inFile, err := settingsFile(path, defaults)
		if err != nil {
			return serveConfig{}, err
		}
		if err := k.Load(confmap.Provider(inFile, ""), nil); err != nil {
			return serveConfig{}, err
		}
	}
	if err := k.Load(variables, nil); err != nil {
		return serveConfig{}, err
	}
	if err := k.Load(confmap.Provider(named, ""), nil); err != nil {
		return serveConfig{}, err
	}
	if k.String("secret-file") == "" {
		if err := k.Load(confmap.Provider(map[string]any{"secret-file": credential(environ, "secret")}, ""), nil); err != nil {
			return serveConfig{}, err
		}
	}
	return parseConfig(k)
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
	if cfg.data == "" {
		return cfg, usage("data names no directory")
	}
	if cfg.listen == "" {
		return cfg, withHint(usage("listen names no address"), "it is HOST:PORT, and %s if it is left out", defaultAddr)
	}
	cfg.httpHosts, cfg.httpOrigins = commaList(text("http-host")), commaList(text("http-cors"))
	if cfg.cluster, err = parseCluster(text); err != nil {
		return cfg, err
	}
	if cfg.insecure, err = strconv.ParseBool(text("insecure")); err != nil {
		return cfg, usage("insecure is %q; it is true or false", text("insecure"))
	}
	if cfg.secure, err = strconv.ParseBool(text("secure")); err != nil {
		return cfg, usage("secure is %q; it is true or false", text("secure"))
	}
	if cfg.secure && cfg.insecure {
		return cfg, usage("secure and insecure exclude each other")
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
		return cfg, usage("tls-cert and tls-key go together")
	}
	if err := cfg.logLevel.UnmarshalText([]byte(text("log-level"))); err != nil {
		return cfg, usage("log-level is %q; it is debug, info, warn or error", text("log-level"))
	}
	switch format := text("log-format"); format {
	case "text", "json":
		cfg.logJSON = format == "json"
	default:
		return cfg, usage("log-format is %q; it is text or json", format)
	}
	return cfg, nil
}

// parsePrefixes parses redis-topics, which maps Redis key prefixes to topics.
func parsePrefixes(text string) (list []redis.Prefix, err error) {
	for _, part := range commaList(text) {
		i := strings.LastIndexByte(part, '=')
		if i < 1 {
			return nil, withHint(usage("redis-topics has %q; each is PREFIX=TOPIC", part), "session:=sessions has the keys that begin with session: in the topic sessions")
		}
		name, err := catalog.ParseName(part[i+1:])
		if err != nil {
			return nil, usage("redis-topics has %q: %w", part, err)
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

// maxSecretBytes is the maximum length of the cluster secret.
const maxSecretBytes = 4 << 10

// parseCluster parses the cluster settings. It returns nil for a standalone broker, which is one without a
// secret file.
func parseCluster(text func(string) string) (*daemon.ClusterConfig, error) {
	path := text("secret-file")
	if path == "" {
		if text("join") != "" {
			return nil, withHint(usage("join needs a secret-file"), "all brokers of a cluster have a file with the same secret")
		}
		if text("found-with") != "" {
			return nil, withHint(usage("found-with needs a secret-file"), "all brokers of a cluster have a file with the same secret")
		}
		if text("attr") != "" {
			return nil, withHint(usage("attr needs a secret-file"), "attributes tell the brokers of a cluster apart; leave them out for one that is alone")
		}
		return nil, nil
	}
	secret, err := os.ReadFile(path)
	if err != nil {
		return nil, withHint(usage("cannot read the secret: %w", err),
			"all brokers of a cluster have a file with the same secret; openssl rand -hex 32 makes a good one")
	}
	secret = bytes.TrimSpace(secret)
	if len(secret) < 16 || len(secret) > maxSecretBytes {
		return nil, withHint(usage("the secret in %s has %d bytes; it has 16 to %d", path, len(secret), maxSecretBytes),
			"openssl rand -hex 32 makes a good one")
	}
	c := &daemon.ClusterConfig{Name: text("node"), Peer: text("peer"), Secret: secret, Attributes: map[string]string{}}
	for _, addr := range commaList(text("join")) {
		if _, port, err := net.SplitHostPort(addr); err != nil || port == "" {
			return nil, withHint(usage("join has %q; an address is HOST:PORT", addr), "name the --peer addresses of brokers that are there")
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
			return nil, usage("attr has %q; an attribute is name=value", a)
		}
		c.Attributes[name] = value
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
			"it counts addresses in join; with less than a majority of them, two clusters could be founded")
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
