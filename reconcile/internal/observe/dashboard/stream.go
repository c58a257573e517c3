package dashboard

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
)

const (
	// A stream renders its page again after renderCostFactor times as long as the last render took, within
	// these bounds. The upper bound is also how long a revoked user can retain a page.
	minRefreshInterval = time.Second
	maxRefreshInterval = 5 * time.Second
	renderCostFactor   = 20

	heartbeatInterval  = 20 * time.Second // stops proxies from closing a quiet stream
	streamWriteTimeout = 30 * time.Second
	streamLifetime     = 24 * time.Hour // the browser then reconnects
)

// sessionPath is the event stream of pages that must not change by themselves, such as plans.
const sessionPath = "/session"

// live serves a page, and at the same URL an event stream of its updates.
func live(load func(*request) (page, error)) func(*request, http.ResponseWriter) error {
	return func(r *request, w http.ResponseWriter) error {
		if r.wantsStream() {
			r.stream(w, load)
			return nil
		}
		p, err := load(r)
		if err == nil {
			p.Stream = r.http.URL.RequestURI()
			r.writePage(w, p)
		}
		return err
	}
}

// sessionURL returns a stream that leaves a page unchanged while the operator has the given permission.
func sessionURL(action, module string) string {
	return sessionPath + "?" + url.Values{"action": {action}, "module": {module}}.Encode()
}

func streamSession(r *request, w http.ResponseWriter) error {
	if !r.wantsStream() {
		return errNoPage
	}
	r.http.SetPathValue("module", r.Query("module"))
	if err := r.authenticate(); err != nil {
		return err
	}
	r.stream(w, func(r *request) (page, error) {
		if action := r.Query("action"); action != "" && !r.Can(action) {
			return page{}, r.forbidden(action)
		}
		return page{}, nil
	})
	return nil
}

func (r *request) wantsStream() bool { return r.http.Header.Get("Accept") == "text/event-stream" }

// stream sends the page whenever it differs from the last one sent, until the session ends or the controller
// stops. After a temporary error it returns, so that the browser retains the page, warns and reconnects.
func (r *request) stream(w http.ResponseWriter, load func(*request) (page, error)) {
	ctx, cancel := r.Host.Context().Linger(r.ctx, streamLifetime)
	defer cancel()
	r.ctx = ctx
	events := &eventWriter{w: w}
	for {
		started := time.Now()
		p, err := load(r)
		if ctx.Err() != nil || api.HasCode(err, api.CodeUnavailable) || api.HasCode(err, api.CodeInternal) {
			return
		}
		if err != nil {
			// Stop loading the page, because each refusal is audited.
			p, load = r.errorPage(err), func(*request) (page, error) { return page{}, nil }
		}
		var html []byte
		if p.template != "" {
			if html, err = r.render(p, "main"); err != nil {
				r.Log.Error("dashboard update failed", "path", r.http.URL.Path, "error", err)
				return
			}
		}
		if events.update(html) != nil {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(min(max(renderCostFactor*time.Since(started), minRefreshInterval), maxRefreshInterval)):
		}
		if err := r.authenticate(); err != nil {
			if api.HasCode(err, api.CodeUnauthenticated) {
				_ = events.send("signed-out", "")
			}
			return
		}
	}
}

// eventWriter writes server-sent events.
type eventWriter struct {
	w        http.ResponseWriter
	lastPage []byte
	lastSent time.Time
}

// update sends html if it is new, or else a heartbeat if one is due.
func (e *eventWriter) update(html []byte) error {
	switch {
	case html != nil && !bytes.Equal(html, e.lastPage):
		e.lastPage = html
		return e.send("page", string(html))
	case time.Since(e.lastSent) > heartbeatInterval:
		return e.send("heartbeat", "")
	}
	return nil
}

// send encodes data as a JSON string, so that a line break in it cannot start another event.
func (e *eventWriter) send(event, data string) error {
	e.w.Header().Set("Content-Type", "text/event-stream")
	e.w.Header().Set("X-Accel-Buffering", "no") // for nginx
	e.lastSent = time.Now()
	control := http.NewResponseController(e.w)
	_ = control.SetWriteDeadline(e.lastSent.Add(streamWriteTimeout))
	defer func() { _ = control.SetWriteDeadline(time.Time{}) }()

	var line bytes.Buffer
	encoder := json.NewEncoder(&line)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(data); err != nil {
		return err
	}
	if _, err := fmt.Fprintf(e.w, "event: %s\ndata: %s\n", event, &line); err != nil {
		return err
	}
	return control.Flush()
}
