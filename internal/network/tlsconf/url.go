package tlsconf

import (
	"slices"
	"strings"
)

// maxURLAddresses limits the addresses that are added to a URL. A client needs only one that responds, and learns the
// others from it.
const maxURLAddresses = 5

// AddressList returns the addresses of a URL: all of preferred, then some of more, without duplicates.
func AddressList(preferred, more []string) string {
	list := slices.Clone(preferred)
	for _, addr := range slices.Sorted(slices.Values(more)) {
		if len(list) < maxURLAddresses && !slices.Contains(list, addr) {
			list = append(list, addr)
		}
	}
	return strings.Join(list, ",")
}

// ReplaceAddresses returns a URL with the same login and pin and other addresses. It reports false if url does not
// have the form that URL returns.
func ReplaceAddresses(url, addrs string) (string, bool) {
	login, rest, hasLogin := strings.Cut(url, "@")
	_, query, hasQuery := strings.Cut(rest, "?")
	return login + "@" + addrs + "?" + query, strings.HasPrefix(url, Scheme) && hasLogin && hasQuery
}
