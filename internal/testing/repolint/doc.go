// Package repolint enforces the repository's rules as tests, so that `go test ./...` runs them: the
// order of imports, the purity of the core packages, package comments, the guarantee index in GUARANTEES.md, and
// the generated tables in the documents. The build tag ci adds gofumpt, vet, staticcheck, the manual's sessions
// and the mutants.
//
// The package contains only tests, and nothing imports it. Each rule is a function from the file tree to a list
// of problems. For each way to break a rule, testdata/rules has a small tree, which shows that the rule still
// detects it. The tests read the tree themselves, because Go's test cache tracks the files that a test opens
// but not those that its subprocesses read.
package repolint
