// Package e2e contains end-to-end tests on clusters of real processes. While clients write, brokers are
// killed, paused, partitioned, restarted and given disk faults. Afterwards the tests read everything back and
// compare it with the acknowledged writes.
//
// The package contains only tests, which need the build tag ci. They run internal/testing/faultnode, which is the
// production broker with fault injection. The tests wait for conditions instead of sleeping for a fixed time.
package e2e
