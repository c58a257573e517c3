package ingress

import (
	"cmp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/network/ingress/control"
)

// failingPages holds up to maxFailingPages pages, in the order of their first failure.
type failingPages []control.FailingPage

// with adds a failure. A new page replaces the oldest of those with the fewest failures.
func (pages failingPages) with(failure control.FailingPage) failingPages {
	fewest := 0
	for i := range pages {
		if pages[i].Page == failure.Page {
			pages[i].Errors += failure.Errors
			pages[i].Slow += failure.Slow
			return pages
		}
		if failuresOf(pages[i]) < failuresOf(pages[fewest]) {
			fewest = i
		}
	}
	if len(pages) == maxFailingPages {
		pages = slices.Delete(pages, fewest, fewest+1)
	}
	failure.Path = strings.Clone(failure.Path) // or it would retain the request line
	return append(pages, failure)
}

// worst returns [control.History.Failing].
func (pages failingPages) worst() []control.FailingPage {
	sorted := slices.Clone(pages)
	slices.SortStableFunc(sorted, func(a, b control.FailingPage) int { return cmp.Compare(failuresOf(b), failuresOf(a)) })
	return sorted[:min(len(sorted), listedPages)]
}

func failuresOf(page control.FailingPage) int64 { return page.Errors + page.Slow }
