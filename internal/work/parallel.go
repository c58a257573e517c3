package work

import (
	"fmt"
	"runtime/debug"

	"golang.org/x/sync/errgroup"
)

// InParallel calls fn for each index below n, with at most limit concurrent calls, and returns the first error. It turns their panics
// into errors.
func InParallel(limit, n int, fn func(i int) error) error {
	var group errgroup.Group
	group.SetLimit(limit)
	for i := range n {
		group.Go(func() (err error) {
			defer func() { // the API's own recovery does not cover this goroutine
				if p := recover(); p != nil {
					err = fmt.Errorf("panic: %v\n%s", p, debug.Stack())
				}
			}()
			return fn(i)
		})
	}
	return group.Wait()
}
