// Package costs tests that a request on a hot path costs the broker no more allocations, system calls and syncs than its
// budget. The tests need Linux, strace and the build tag ci.
//
// The broker is a child process, so no client's work is counted. Three things keep the counts independent of the machine's
// load:
//
//   - One request is in flight at a time, so no request shares a group commit.
//   - Calls that only wait, wake a thread or manage the runtime's memory are not counted.
//   - Each request is counted separately, and the result is the lowest decile. A mean would include background work, which
//     grows with the elapsed time.
//
// The price is that work goes unnoticed unless nine requests in ten do it. So does the loss of batching between
// concurrent requests. Benchmarks measure those.
package costs
