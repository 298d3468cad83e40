// Package compat checks that data directories written by earlier builds open whole. Its test data comes from tools/released.sh:
// testdata/released has one archive for each released commit, and testdata/formats one for each format between releases.
package compat
