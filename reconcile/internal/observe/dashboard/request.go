package dashboard

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// request is a browser's request, and an [api.Caller] with the permissions of its operator. Templates use its
// exported methods.
type request struct {
	*server
	http   *http.Request
	ctx    context.Context
	caller extension.Caller
	// access covers the whole mesh. moduleAccess covers the module in the path, and equals access without one.
	access, moduleAccess api.AccessOut
	input                url.Values   // of an action's form; nil until it is submitted
	refused              []string     // optional methods that the API refused
	logs                 *logFollower // set by the logs page, and reused when its stream renders it again
}

const (
	maxParameterBytes = 4096     // of a request's path, and of each value that is one line
	maxFormBytes      = 16 << 10 // of a body that holds only tokens and hashes
	maxLargeFormBytes = 4 << 20  // allows for a pasted file of 1 MiB, escaped and sealed
)

// prepare checks the request's session, unless the route is public, and its parameters.
func (r *request) prepare(w http.ResponseWriter, route route) error {
	if !r.Host.Ready() {
		return errNotReady
	}
	if !isText(r.http.URL.Path, maxParameterBytes) {
		return errNotText
	}
	if !route.public {
		if err := r.authenticate(); err != nil {
			return err
		}
	}
	bodyLimit, valueLimit := maxFormBytes, maxParameterBytes
	if route.large {
		bodyLimit, valueLimit = maxLargeFormBytes, maxLargeFormBytes
	}
	if !route.upload { // ParseForm does not read a multipart form
		r.http.Body = http.MaxBytesReader(w, r.http.Body, int64(bodyLimit))
	}
	if err := r.http.ParseForm(); err != nil { // the error may quote a secret
		return invalidInput("the address or form is malformed, or the form is too large: the limit is %s", formatBytes(int64(bodyLimit)))
	}
	if !allText(r.http.URL.Query(), maxParameterBytes) || !allText(r.http.PostForm, valueLimit) {
		return errNotText
	}
	return nil
}

var errNotText = invalidInput("the address and each form value must be valid text of at most %d bytes", maxParameterBytes)

func isText(value string, limit int) bool {
	return len(value) <= limit && utf8.ValidString(value) && !strings.ContainsRune(value, 0)
}

func allText(parameters url.Values, limit int) bool {
	for _, values := range parameters {
		if slices.ContainsFunc(values, func(value string) bool { return !isText(value, limit) }) {
			return false
		}
	}
	return true
}

// authenticate loads the operator and their permissions.
func (r *request) authenticate() (err error) {
	if r.caller, err = r.SignIn.Authenticate(r.http.WithContext(r.ctx)); err != nil {
		return err
	}
	if r.access, err = call(r, api.SystemAccess, api.AccessIn{}); err != nil {
		return err
	}
	r.moduleAccess, err = r.accessTo(r.module())
	return err
}

func (r *request) accessTo(module string) (api.AccessOut, error) {
	if module == "" || len(r.access.Limited) == 0 {
		return r.access, nil
	}
	return call(r, api.SystemAccess, api.AccessIn{Module: module})
}

const apiPrefix = "/api/mesh/"

// Post implements [api.Caller].
func (r *request) Post(ctx context.Context, path string, body []byte) ([]byte, error) {
	out, err := r.Host.Invoke(ctx, r.caller, strings.TrimPrefix(path, apiPrefix), body)
	if err != nil {
		return nil, err
	}
	return json.Marshal(out)
}

const callTimeout = time.Minute

// call finishes even if the browser leaves the page. Cancelling it would close a database connection and log an error.
func call[In, Out any](r *request, method api.Call[In, Out], in In) (Out, error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.ctx), callTimeout)
	defer cancel()
	return method.Do(ctx, r, in)
}

// callIfAllowed returns an empty result if the operator lacks the method's permission. It avoids refused calls,
// and never repeats one, because each would add a record to the audit log with every live update.
func callIfAllowed[In, Out any](r *request, method api.Call[In, Out], in In) (out Out, err error) {
	if !r.CanAnywhere(method.Action) || slices.Contains(r.refused, method.Path()) {
		return out, nil
	}
	if out, err = call(r, method, in); api.HasCode(err, api.CodeForbidden) {
		r.refused, err = append(r.refused, method.Path()), nil
	}
	return out, err
}

// listIfAllowed is like callIfAllowed, for a method that refuses a role which is limited to some resources.
func listIfAllowed[In, Out any](r *request, method api.Call[In, Out], in In) (out Out, err error) {
	if !r.CanEverywhere(method.Action) {
		return out, nil
	}
	return call(r, method, in)
}

// Can reports whether the operator may perform action on the module in the path, or else on the whole mesh.
func (r *request) Can(action string) bool { return r.moduleAccess.Allows(action) }

// CanEverywhere reports whether the operator may perform action on the whole mesh.
func (r *request) CanEverywhere(action string) bool { return r.access.Allows(action) }

// CanAnywhere reports whether the operator may perform action on at least some resources.
func (r *request) CanAnywhere(action string) bool {
	return r.access.Allows(action) || slices.Contains(r.access.Limited, action)
}

// onlyModules reports whether all the operator's roles are limited to modules or environments.
func (r *request) onlyModules() bool {
	return len(r.access.Actions) == 0 && !slices.ContainsFunc(r.access.Grants, func(g api.Grant) bool {
		return !strings.HasPrefix(g.Scope, "module/") && !strings.HasPrefix(g.Scope, "environment/")
	})
}

// User returns the operator's name, or "" without a session.
func (r *request) User() string { return r.caller.Name }

// Query returns a parameter of the URL.
func (r *request) Query(name string) string { return strings.TrimSpace(r.http.URL.Query().Get(name)) }

// Link returns the URL of this page's first results with one parameter replaced. An empty value removes it.
func (r *request) Link(name, value string) string {
	query := r.http.URL.Query()
	query.Del("page")
	query.Del(name)
	if value != "" {
		query.Set(name, value)
	}
	return strings.TrimSuffix(r.http.URL.EscapedPath()+"?"+query.Encode(), "?")
}

func (r *request) module() string { return r.http.PathValue("module") }

// number returns a parameter of the URL that must be a whole number, or fallback if it is absent.
func (r *request) number(name string, fallback, limit int) (int, error) {
	text := r.Query(name)
	if text == "" {
		return fallback, nil
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 0 || n > limit {
		return 0, invalidInput("%s must be a whole number from 0 to %d, got %q", name, limit, text)
	}
	return n, nil
}

// id returns a parameter of the URL that holds a record's number, or 0 if it is absent.
func (r *request) id(name string) (int64, error) {
	n, err := r.number(name, 0, math.MaxInt)
	return int64(n), err
}

func invalidInput(format string, args ...any) error {
	return &api.Error{Code: api.CodeInvalidInput, Message: fmt.Sprintf(format, args...)}
}

// forbidden returns the error for an action that the operator lacks.
func (r *request) forbidden(action string) error {
	return extension.Forbidden(r.caller, action, r.resources()...)
}
