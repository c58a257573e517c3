package dashboard

import (
	"strconv"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
)

const (
	pageSize      = 50
	maxPageNumber = 1_000_000
)

// pager describes the position of a page in a list.
type pager struct {
	First, Last    int // positions of the page's rows, from 1; 0 if it has none
	Total          int // 0 if unknown
	Previous, Next string
	Newest         string // replaces Previous in a list that is paged by cursor
}

// window returns the part of a list that the URL's page number selects.
func (r *request) window() (api.Page, error) {
	number, err := r.number("page", 1, maxPageNumber)
	return api.Page{Offset: max(number-1, 0) * pageSize, Limit: pageSize}, err
}

// openPager describes a page of a list whose length is unknown.
func (r *request) openPager(window api.Page, rows int, more bool) (p pager) {
	number := window.Offset/pageSize + 1
	if rows > 0 {
		p.First, p.Last = window.Offset+1, window.Offset+rows
	}
	if number > 1 {
		p.Previous = r.Link("page", strconv.Itoa(number-1))
	}
	if more {
		p.Next = r.Link("page", strconv.Itoa(number+1))
	}
	return p
}

func (r *request) countedPager(window api.Page, rows, total int) pager {
	p := r.openPager(window, rows, window.Offset+rows < total)
	p.Total = total
	return p
}

// cursorPager describes a page of a log. Its link holds a cursor, so that new entries do not shift older pages.
func (r *request) cursorPager(older string) (p pager) {
	if r.Query("before") != "" {
		p.Newest = r.Link("before", "")
	}
	if older != "" {
		p.Next = r.Link("before", older)
	}
	return p
}

// paginate returns the requested page of a complete list.
func paginate[T any](r *request, all []T) ([]T, pager, error) {
	window, err := r.window()
	if err != nil {
		return nil, pager{}, err
	}
	rows := all[min(window.Offset, len(all)):min(window.Offset+pageSize, len(all))]
	return rows, r.countedPager(window, len(rows), len(all)), nil
}

// matchesSearch reports whether each word of search occurs, in any case, in one of the fields.
func matchesSearch(search string, fields ...string) bool {
	text := strings.ToLower(strings.Join(fields, " "))
	for word := range strings.FieldsSeq(strings.ToLower(search)) {
		if !strings.Contains(text, word) {
			return false
		}
	}
	return true
}

type searchField struct{ Label, Value string }

// Search returns the page's search field.
func (r *request) Search(label string) searchField { return searchField{label, r.Query("q")} }
