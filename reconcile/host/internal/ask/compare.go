package ask

import (
	"cmp"
	"net/http"
	"slices"
	"time"

	"github.com/mesh-control/mesh/internal/network/ingress/control"
)

const (
	// maxOwnPages bounds the requests for a container with many host names.
	maxOwnPages = 10
	// slowFactor is how much longer than the previous version the new one may take.
	slowFactor = 10
)

// Answers holds one version's answers, by host name and path.
type Answers map[string]Answer

func keyOf(page control.Page) string { return page.Host + page.Path }

// To returns the answer for a page, if it was requested.
func (a Answers) To(page control.Page) (Answer, bool) {
	answer, asked := a[keyOf(page)]
	return answer, asked
}

// Unserved returns the pages that have not been requested yet, or did not work.
func (a Answers) Unserved(pages []control.Page) []control.Page {
	return slices.DeleteFunc(slices.Clone(pages), func(page control.Page) bool { return a[keyOf(page)].Works() })
}

// AllWork reports whether each page was served, in which case no other version can be better.
func (a Answers) AllWork() bool {
	for _, answer := range a {
		if !answer.Works() {
			return false
		}
	}
	return true
}

// Timeout returns how long another version may take, given these answers.
func (a Answers) Timeout(least time.Duration) time.Duration {
	for _, answer := range a {
		least = max(least, slowFactor*answer.Wait)
	}
	return least
}

// OwnPages returns the path of each route that leads to the container.
func OwnPages(routes []control.Route) (pages []control.Page) {
	for _, route := range routes {
		page := control.Page{Host: route.Host, Path: cmp.Or(prefixOf(route), "/")}
		if route.Redirect == "" && !slices.Contains(pages, page) && len(pages) < maxOwnPages {
			pages = append(pages, page)
		}
	}
	return pages
}

// FindWorse returns the first page on which the new version is worse than the previous one. A 404 counts only if no page is left that
// has worked, apart from the health check's, because assets get new names.
func FindWorse(pages []control.Page, previous, next Answers, healthPath string) (control.Page, bool) {
	var missing []control.Page
	isAnyLeft := false
	for _, page := range pages {
		before, compared := previous.To(page)
		now, asked := next.To(page)
		switch {
		case !compared || !asked || before.Fails():
		case now.Fails():
			return page, true
		case !before.Works():
		case now.Status == http.StatusNotFound:
			missing = append(missing, page)
		case page.Path != healthPath || page.Path == "/":
			isAnyLeft = true
		}
	}
	if len(missing) == 0 || isAnyLeft {
		return control.Page{}, false
	}
	return missing[0], true
}

// FindDead returns the first page if all of them fail. It judges a version that has no predecessor.
func FindDead(pages []control.Page, answers Answers) (control.Page, bool) {
	answered := func(page control.Page) bool { return !answers[keyOf(page)].Fails() }
	if len(pages) == 0 || slices.ContainsFunc(pages, answered) {
		return control.Page{}, false
	}
	return pages[0], true
}
