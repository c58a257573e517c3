package extension

import (
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/admission"
)

// Request body limits for authenticated and unauthenticated (open) methods.
const (
	maxBody     = 8 << 20
	maxOpenBody = 64 << 10
)

// Limits for unauthenticated API calls: the time allowed for sending the request body, and the number of
// concurrent calls. They stop anonymous clients from exhausting the database pool, which may have only four
// connections.
const (
	openBodyTimeout = 10 * time.Second
	maxOpenCalls    = 2
)

// problem is an RFC 9457 error response, extended with the fields of api.Error.
type problem struct {
	Type   string `json:"type"`
	Title  string `json:"title"`
	Status int    `json:"status"`
	Detail string `json:"detail"`
	api.Error
}

// Handler serves the API methods, /api/openapi.json, /metrics, /healthz (the process is running) and /readyz
// (all extensions have started and the database is reachable).
func (h *Host) Handler(auth Authenticator) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { writeText(w, http.StatusOK, "ok") })
	mux.HandleFunc("GET /readyz", h.serveReadinessProbe)
	mux.Handle("GET /metrics", h.metrics.handler())
	document, err := h.OpenAPI()
	mux.HandleFunc("GET /api/openapi.json", func(w http.ResponseWriter, r *http.Request) {
		if err != nil {
			h.writeError(w, r, err)
			return
		}
		writeJSONResponse(w, http.StatusOK, "application/json", document)
	})
	mux.HandleFunc(h.config.BasePath+"/", func(w http.ResponseWriter, r *http.Request) { h.serveAPICall(w, r, auth) })
	return mux
}

func (h *Host) serveReadinessProbe(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), 2*time.Second)
	defer cancel()
	switch {
	case !h.Ready():
		writeText(w, http.StatusServiceUnavailable, "starting or stopping")
	case h.config.Store.Ping(ctx) != nil:
		writeText(w, http.StatusServiceUnavailable, "the database is unreachable")
	default:
		writeText(w, http.StatusOK, "ready")
	}
}

func (h *Host) serveAPICall(w http.ResponseWriter, r *http.Request, auth Authenticator) {
	path := strings.TrimPrefix(r.URL.Path, h.config.BasePath+"/")
	m, known := h.methods[path]
	if known && r.Method != http.MethodPost {
		w.Header().Set("Allow", http.MethodPost)
		writeErrorResponse(w, http.StatusMethodNotAllowed, &api.Error{Code: api.CodeUnsupported, Message: "API methods require POST"})
		return
	}
	// Check readiness first: authentication reads a table that may not exist until the migrations have run.
	if !h.Ready() {
		h.writeError(w, r, errNotReady)
		return
	}
	var caller Caller
	limit := int64(maxOpenBody)
	open := known && m.Options.Open
	if open {
		_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(h.openTimeout))
	} else {
		var err error
		if caller, err = auth.Authenticate(r); err != nil {
			h.writeError(w, r, err)
			return
		}
		limit = maxBody
	}
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, limit))
	if _, ok := errors.AsType[*http.MaxBytesError](err); ok {
		writeErrorResponse(w, http.StatusRequestEntityTooLarge, &api.Error{
			Code: api.CodeInvalidInput, Message: fmt.Sprintf("request body is larger than %d KiB", limit>>10),
		})
		return
	}
	if err != nil {
		h.writeError(w, r, &api.Error{Code: api.CodeInvalidInput, Message: "read request body: " + err.Error()})
		return
	}
	releaseSlot := func() {}
	if open {
		_ = http.NewResponseController(w).SetReadDeadline(time.Time{}) // clear the read deadline, whose expiry would cancel the running call
		select {
		case h.openSlots <- struct{}{}:
			releaseSlot = sync.OnceFunc(func() { <-h.openSlots })
			defer releaseSlot()
		case <-r.Context().Done():
			return
		}
	}
	out, err := h.InvokeOnce(admission.WithSource(r.Context(), r.RemoteAddr), caller, path, r.Header.Get("Idempotency-Key"), body)
	if err != nil {
		h.writeError(w, r, err)
		return
	}
	if file, ok := out.(api.File); ok {
		if path == api.HostDownload.Group+"/"+api.HostDownload.Method {
			releaseSlot() // the invitation has been verified, and slow machines must not keep others from joining
		}
		h.streamFileResponse(w, r, file)
		return
	}
	var text chunks // encode it all first, so that a failure can still be reported
	if err := json.MarshalWrite(&text, out, json.Deterministic(true)); err != nil {
		h.writeError(w, r, err)
		return
	}
	writeJSONResponse(w, http.StatusOK, "application/json", text...)
}

// chunks is a buffer that grows without copying. The plan of a large mesh has tens of megabytes.
type chunks [][]byte

func (c *chunks) Write(part []byte) (int, error) {
	const chunkSize = 64 << 10
	if last := len(*c) - 1; last >= 0 && len((*c)[last])+len(part) <= cap((*c)[last]) {
		(*c)[last] = append((*c)[last], part...)
	} else {
		*c = append(*c, append(make([]byte, 0, min(chunkSize, len(part)*(len(*c)+1))), part...))
	}
	return len(part), nil
}

const mediaTypeFile = "application/octet-stream"

// fileWriteTimeout limits how long a client may stall a download. A stalled backup download keeps a database
// transaction open, which stops PostgreSQL from vacuuming old rows.
const fileWriteTimeout = 5 * time.Minute

// deadlineWriter fails a write that the client does not read within the timeout.
type deadlineWriter struct {
	http.ResponseWriter
	timeout time.Duration
}

func (w deadlineWriter) Write(part []byte) (int, error) {
	control := http.NewResponseController(w.ResponseWriter)
	_ = control.SetWriteDeadline(time.Now().Add(w.timeout))
	defer func() { _ = control.SetWriteDeadline(time.Time{}) }() // clear the deadline, so that it applies only to this write
	return w.ResponseWriter.Write(part)
}

// streamFileResponse streams a file to the client. On failure it is too late to change the HTTP status, so
// the connection is aborted to show the client that the file is incomplete.
func (h *Host) streamFileResponse(w http.ResponseWriter, r *http.Request, file api.File) {
	w.Header().Set("Content-Type", mediaTypeFile)
	w.Header().Set("X-Content-Type-Options", "nosniff")
	if err := file(r.Context(), deadlineWriter{w, h.fileTimeout}); err != nil {
		if r.Context().Err() == nil {
			h.config.Log.Error("file response interrupted", "path", r.URL.Path, "error", err)
		}
		panic(http.ErrAbortHandler)
	}
}

// writeError sends an [api.Error] unchanged. Any other error is logged and replaced by a generic one.
func (h *Host) writeError(w http.ResponseWriter, r *http.Request, err error) {
	var apiErr *api.Error
	if !errors.As(err, &apiErr) {
		h.config.Log.Error("request failed", "path", r.URL.Path, "error", err)
		apiErr = databaseUnreachableError(true, true, err) // safe to retry: no handler has run yet
		if store.DiskFull(err) {
			apiErr = errDatabaseDiskFull
		} else if !store.Unreachable(err) {
			apiErr = &api.Error{Code: api.CodeInternal, Message: "internal controller error", Remedy: "check the controller's log"}
		}
	}
	writeErrorResponse(w, httpStatusForErrorCode(apiErr.Code), apiErr)
}

func writeErrorResponse(w http.ResponseWriter, status int, e *api.Error) {
	text, err := encodeJSON(problem{Type: "about:blank", Title: http.StatusText(status), Status: status, Detail: e.Message, Error: *e})
	if err != nil {
		http.Error(w, e.Message, status)
		return
	}
	if status == http.StatusUnauthorized {
		w.Header().Set("WWW-Authenticate", "Bearer")
	}
	writeJSONResponse(w, status, "application/problem+json", text)
}

func writeJSONResponse(w http.ResponseWriter, status int, mediaType string, text ...[]byte) {
	w.Header().Set("Content-Type", mediaType)
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.WriteHeader(status)
	for _, part := range text {
		_, _ = w.Write(part)
	}
	_, _ = io.WriteString(w, "\n")
}

func writeText(w http.ResponseWriter, status int, text string) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.WriteHeader(status)
	_, _ = io.WriteString(w, text+"\n")
}

func httpStatusForErrorCode(code string) int {
	switch code {
	case api.CodeInvalidInput:
		return http.StatusBadRequest
	case api.CodeUnauthenticated:
		return http.StatusUnauthorized
	case api.CodeForbidden:
		return http.StatusForbidden
	case api.CodeNotFound:
		return http.StatusNotFound
	case api.CodeConflict:
		return http.StatusConflict
	case api.CodeBlocked, api.CodeInvalidConfig:
		return http.StatusUnprocessableEntity
	case api.CodeUnsupported:
		return http.StatusNotImplemented
	case api.CodeUnavailable:
		return http.StatusServiceUnavailable
	}
	return http.StatusInternalServerError
}
