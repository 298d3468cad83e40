package daemon

import (
	"cmp"
	"net"
)

// ConsoleURL returns the URL of the web console for the address that the HTTP server listens on.
func (cfg *Config) ConsoleURL(listening net.Addr) string {
	scheme := "http://"
	if secure, _ := requiresAuth(cfg); secure { // Run has rejected an invalid address
		scheme = "https://"
	}
	host, port, _ := net.SplitHostPort(listening.String())
	if net.ParseIP(host).IsUnspecified() {
		advertised, _ := cfg.advertised()
		host = cmp.Or(advertised, "localhost")
	}
	return scheme + net.JoinHostPort(host, port) + "/console/"
}
