//go:build simruntime

package clustersim

import "testing"

// The edited runtime gives all keys that contain an address the same hash, which must not limit the size of a map.
func TestEditedRuntimeHoldsLargeMaps(t *testing.T) {
	scenario(t, func(w *world, _, _, _ *machine) {
		const entries = 8000
		numbers, pointers := map[int]bool{}, map[*int]bool{}
		for i := range entries {
			numbers[i], pointers[&i] = true, true
		}
		for p := range pointers {
			delete(numbers, *p)
			delete(pointers, p)
		}
		if len(numbers)+len(pointers) > 0 {
			w.failf("script", "%d numbers and %d pointers are left", len(numbers), len(pointers))
		}
	})
}
