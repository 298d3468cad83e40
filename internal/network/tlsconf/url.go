package tlsconf

import (
	"crypto/tls"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/quirelog/quire/status"
)

// maxURLAddresses limits the addresses that are added to a URL. A client needs only one that responds, and learns the
// others from it.
const maxURLAddresses = 5

// AddressList returns the comma-separated broker addresses for a connection URL. It includes every preferred
// address, and then adds addresses from the second list, skipping duplicates, until there are maxURLAddresses.
func AddressList(preferred, more []string) string {
	list := slices.Clone(preferred)
	for _, addr := range slices.Sorted(slices.Values(more)) {
		if len(list) < maxURLAddresses && !slices.Contains(list, addr) {
			list = append(list, addr)
		}
	}
	return strings.Join(list, ",")
}

// ReplaceAddresses replaces the broker addresses in a connection URL, keeping its login and CA pin. It returns
// false if the input is not a URL of the form that [URL] produces.
func ReplaceAddresses(text, addrs string) (string, bool) {
	login, rest, hasLogin := strings.Cut(text, "@")
	_, query, hasQuery := strings.Cut(rest, "?")
	return login + "@" + addrs + "?" + query, strings.HasPrefix(text, Scheme) && hasLogin && hasQuery
}

// ReplacePin replaces the CA pin in a connection URL. It returns false if the input is not a URL with a pin.
func ReplacePin(text, pin string) (string, bool) {
	at := pinParameter.FindStringSubmatchIndex(text)
	if at == nil || !strings.HasPrefix(text, Scheme) {
		return text, false
	}
	return text[:at[2]] + pin + text[at[3]:], true
}

var pinParameter = regexp.MustCompile(`[?&]pin=([\w-]+)`)

// ConnectionURL holds the parts of quire://NAME.TOKEN@HOST:PORT,…?pin=PIN.
type ConnectionURL struct {
	// Login is NAME.TOKEN. It is not validated.
	Login    string
	HasLogin bool
	// Addresses are separated by commas.
	Addresses string
	// TLS trusts the pinned certificate authority, or those of the system if the URL has no pin.
	TLS *tls.Config
	// NoRouting is set by the parameter routing=off.
	NoRouting bool
}

// ParseURL parses a connection URL, which must start with Scheme. Its errors do not quote the URL, which contains a
// secret.
func ParseURL(text string) (u ConnectionURL, err error) {
	text, query, _ := strings.Cut(text[len(Scheme):], "?")
	if i := strings.LastIndexByte(text, '@'); i >= 0 {
		if u.Login, err = url.PathUnescape(text[:i]); err != nil {
			return u, status.New(status.InvalidArgument, "credentials in the URL have invalid percent-encoding")
		}
		u.HasLogin, text = true, text[i+1:]
	}
	options, err := url.ParseQuery(query)
	if err != nil {
		return u, status.New(status.InvalidArgument, "URL has an invalid query string")
	}
	u.Addresses = strings.TrimSuffix(text, "/")
	u.TLS = &tls.Config{MinVersion: tls.VersionTLS12, DynamicRecordSizingDisabled: true}
	for name, values := range options {
		switch value := values[0]; {
		case name != "pin" && name != "routing" || len(values) != 1:
			return u, status.New(status.InvalidArgument, "unknown or repeated URL parameter %q: only pin and routing are allowed, once each", name)
		case name == "pin":
			if err := CheckPin(value); err != nil {
				return u, err
			}
			u.TLS = Trust(value, time.Now)
		case value != "on" && value != "off":
			return u, status.New(status.InvalidArgument, "the URL parameter routing must be on or off")
		default:
			u.NoRouting = value == "off"
		}
	}
	return u, nil
}
