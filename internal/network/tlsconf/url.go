package tlsconf

import (
	"slices"
	"strings"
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
func ReplaceAddresses(url, addrs string) (string, bool) {
	login, rest, hasLogin := strings.Cut(url, "@")
	_, query, hasQuery := strings.Cut(rest, "?")
	return login + "@" + addrs + "?" + query, strings.HasPrefix(url, Scheme) && hasLogin && hasQuery
}
