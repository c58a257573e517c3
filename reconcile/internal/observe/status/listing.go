package status

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
)

// maxSearch limits the length of a search, in bytes.
const maxSearch = 200

func validateListing(page api.Page, search string) error {
	switch {
	case page.Offset < 0:
		return fmt.Errorf("offset %d must not be negative", page.Offset)
	case page.Limit < 0 || page.Limit > api.MaxPageSize:
		return fmt.Errorf("limit %d must be between 1 and %d", page.Limit, api.MaxPageSize)
	case len(search) > maxSearch:
		return fmt.Errorf("the search has %d bytes; shorten it to at most %d", len(search), maxSearch)
	}
	return nil
}

// pageOf returns copies of the items on a page.
func pageOf[T any](all []*T, page api.Page) []T {
	all = all[min(page.Offset, len(all)):]
	items := make([]T, min(cmp.Or(page.Limit, api.DefaultPageSize), len(all)))
	for i := range items {
		items[i] = *all[i]
	}
	return items
}

// search holds lower-case words.
type search []string

func newSearch(text string) search { return strings.Fields(strings.ToLower(text)) }

// matches reports whether every word occurs in one of the fields. An empty search does not call fields.
func (s search) matches(fields func() []string) bool {
	if len(s) == 0 {
		return true
	}
	text := strings.ToLower(strings.Join(fields(), "\n"))
	return !slices.ContainsFunc(s, func(word string) bool { return !strings.Contains(text, word) })
}
