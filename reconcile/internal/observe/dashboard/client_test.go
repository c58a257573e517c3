package dashboard_test

import (
	"bufio"
	"context"
	"encoding/json"
	"html"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/registry/registrytest"
)

func TestMain(m *testing.M) { testenv.Run(m, registrytest.Leaks()) }

// client is a signed-in browser without JavaScript. It calls the controller's handler directly.
type client struct {
	t       testing.TB
	handler http.Handler
	cookies []*http.Cookie
}

// newLink creates an operator with one role, and returns the path of a link that signs them in.
func newLink(m *reconciletest.Mesh, name string, grant api.Grant) string {
	m.T.Helper()
	reconciletest.Do(m, api.OperatorAdd, api.OperatorAddIn{Name: name, Grants: []api.Grant{grant}})
	link, err := api.SignInLink.Do(m.T.Context(), m.As(name), api.SignInLinkIn{})
	if err != nil {
		m.T.Fatal(err)
	}
	return link.Path
}

func signIn(m *reconciletest.Mesh, name string, grant api.Grant) *client {
	m.T.Helper()
	c := &client{t: m.T, handler: m.Handler()}
	c.cookies = c.submit(c.get(newLink(m, name, grant))).wantStatus(http.StatusSeeOther).Result().Cookies()
	return c
}

var admin = api.Grant{Role: "admin"}

type response struct {
	*httptest.ResponseRecorder
	t       testing.TB
	request string
}

// do sends a request. headers holds pairs of names and values.
func (c *client) do(ctx context.Context, method, path string, form url.Values, headers ...string) response {
	r := httptest.NewRequestWithContext(ctx, method, "https://mesh.example"+path, strings.NewReader(form.Encode()))
	r.Header.Set("Accept", "text/html")
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	for _, cookie := range c.cookies {
		r.AddCookie(cookie)
	}
	recorder := httptest.NewRecorder()
	c.handler.ServeHTTP(recorder, r)
	return response{recorder, c.t, method + " " + path}
}

func (c *client) get(path string) response { return c.do(c.t.Context(), http.MethodGet, path, nil) }

// submit sends the form in a page's content.
func (c *client) submit(page response, headers ...string) response {
	action, form := page.form()
	return c.do(c.t.Context(), http.MethodPost, action, form, headers...)
}

// fill submits an action's form. fields holds pairs of names and values.
func (c *client) fill(path string, fields ...string) response {
	form := url.Values{}
	for i := 0; i < len(fields); i += 2 {
		form.Set(fields[i], fields[i+1])
	}
	return c.do(c.t.Context(), http.MethodPost, path, form)
}

// submitWith is like submit, with one more field.
func (c *client) submitWith(page response, name, value string) response {
	action, form := page.form()
	form.Set(name, value)
	return c.do(c.t.Context(), http.MethodPost, action, form)
}

// confirm submits a plan, and returns the page that it leads to.
func (c *client) confirm(plan response) response {
	c.t.Helper()
	return c.get(c.submit(plan).wantStatus(http.StatusSeeOther).location()).wantStatus(http.StatusOK)
}

var (
	formAction  = regexp.MustCompile(`<form class="card[^>]* method="post" action="([^"]*)"`)
	hiddenInput = regexp.MustCompile(`<input type="hidden" name="([^"]*)" value="([^"]*)"`)
	localLink   = regexp.MustCompile(`<a [^>]*href="(/[^"]*)"`)
)

func (r response) hiddenValues() url.Values {
	values := url.Values{}
	for _, input := range hiddenInput.FindAllStringSubmatch(r.Body.String(), -1) {
		values.Set(input[1], html.UnescapeString(input[2]))
	}
	return values
}

func (r response) form() (action string, values url.Values) {
	r.t.Helper()
	values = r.hiddenValues()
	found := formAction.FindStringSubmatch(r.Body.String())
	if found == nil || len(values) == 0 {
		r.t.Fatalf("%s: no form to confirm in:\n%s", r.request, r.content())
	}
	return html.UnescapeString(found[1]), values
}

func (r response) links() (paths []string) {
	for _, link := range localLink.FindAllStringSubmatch(r.Body.String(), -1) {
		paths = append(paths, html.UnescapeString(link[1]))
	}
	return paths
}

func (r response) content() string {
	body := r.Body.String()
	return body[max(0, strings.Index(body, "<main")):]
}

func (r response) location() string { return r.Header().Get("Location") }

func (r response) wantStatus(want int) response {
	r.t.Helper()
	if r.Code != want {
		r.t.Fatalf("%s: status = %d, want %d\n%s", r.request, r.Code, want, r.content())
	}
	return r
}

func (r response) wantText(texts ...string) response {
	r.t.Helper()
	for _, text := range texts {
		if !strings.Contains(r.Body.String(), text) {
			r.t.Errorf("%s: %q is missing from:\n%s", r.request, text, r.content())
		}
	}
	return r
}

func (r response) wantNoText(texts ...string) response {
	r.t.Helper()
	for _, text := range texts {
		if strings.Contains(r.Body.String(), text) {
			r.t.Errorf("%s: %q must not occur in:\n%s", r.request, text, r.content())
		}
	}
	return r
}

var streamAttribute = regexp.MustCompile(`data-stream="([^"]*)"`)

// eventStream is the stream of an open page.
type eventStream struct {
	t     testing.TB
	lines *bufio.Scanner
}

// open loads a page and connects to its stream, as live.js does.
func (c *client) open(path string) *eventStream {
	c.t.Helper()
	stream := streamAttribute.FindStringSubmatch(c.get(path).wantStatus(http.StatusOK).Body.String())[1]
	server := httptest.NewServer(c.handler)
	ctx, cancel := context.WithTimeout(c.t.Context(), testenv.Timeout)
	c.t.Cleanup(func() { cancel(); server.Close() })
	r, _ := http.NewRequestWithContext(ctx, http.MethodGet, server.URL+html.UnescapeString(stream), nil)
	r.Header.Set("Accept", "text/event-stream")
	r.AddCookie(c.cookies[0])
	resp, err := server.Client().Do(r)
	if err != nil {
		c.t.Fatal(err)
	}
	lines := bufio.NewScanner(resp.Body)
	lines.Buffer(nil, 16<<20)
	return &eventStream{c.t, lines}
}

// await returns the data of the next event of the given type that contains text.
func (s *eventStream) await(event, text string) string {
	s.t.Helper()
	var current, data string
	for s.lines.Scan() {
		switch field, value, _ := strings.Cut(s.lines.Text(), ": "); field {
		case "event":
			current = value
		case "data":
			if err := json.Unmarshal([]byte(value), &data); err != nil {
				s.t.Fatalf("decode event %s: %v", current, err)
			}
			if current == event && strings.Contains(data, text) {
				return data
			}
		}
	}
	s.t.Fatalf("the stream ended (%v) without a %s event containing %q; the last was %s:\n%s", s.lines.Err(), event, text, current, data)
	return ""
}

func (s *eventStream) wantEnd() {
	s.t.Helper()
	for s.lines.Scan() {
		if line := s.lines.Text(); line != "" {
			s.t.Fatalf("the stream continues with %q, want its end", line)
		}
	}
	if err := s.lines.Err(); err != nil {
		s.t.Fatalf("the stream did not end: %v", err)
	}
}

func execSQL(m *reconciletest.Mesh, sql string, args ...any) {
	m.T.Helper()
	if _, err := m.Pool.Exec(m.T.Context(), sql, args...); err != nil {
		m.T.Fatal(err)
	}
}

func queryValue[T any](m *reconciletest.Mesh, sql string, args ...any) (value T) {
	m.T.Helper()
	if err := m.Pool.QueryRow(m.T.Context(), sql, args...).Scan(&value); err != nil {
		m.T.Fatalf("%s: %v", sql, err)
	}
	return value
}
