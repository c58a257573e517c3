package ingress

import (
	"errors"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httputil"
	"slices"
	"strings"
	"sync"
)

var errInterrupted = errors.New("the response was interrupted")

// forward sends the request to a replica, and its response to the client.
func (x *exchange) forward() {
	if err := x.upload.prepare(dialectOf(x.route.Route)); err != nil {
		x.fail(err)
		return
	}
	header := requestHeaders(x.request, x.origin, x.server.config.TrustedHeaders)
	restoreETags(header)
	maps.Copy(header, x.visitor.headers) // last, so that the client's Connection header cannot remove them
	response, err := x.roundTrip(header) //nolint:bodyclose // closed by respond or switchProtocols
	switch {
	case err != nil:
		x.fail(err)
	case response.StatusCode == http.StatusSwitchingProtocols:
		x.switchProtocols(response)
	default:
		x.respond(response)
	}
}

func (x *exchange) respond(response *http.Response) {
	removeHopByHop(response.Header)
	if x.private {
		response.Header.Add("Cache-Control", "private") // the application may say public, since it saw no login
	}
	if x.server.config.Compress {
		x.compress(response)
	}
	defer response.Body.Close()
	maps.Copy(x.Header(), response.Header)
	if len(response.Trailer) > 0 {
		x.Header().Set("Trailer", strings.Join(slices.Sorted(maps.Keys(response.Trailer)), ", "))
	}
	announced := maps.Clone(response.Trailer)
	x.WriteHeader(response.StatusCode)
	if err := x.copyBody(response); err != nil {
		x.err = errInterrupted
		panic(http.ErrAbortHandler) // so that a truncated response does not look complete
	}
	if len(response.Trailer) > 0 {
		_ = http.NewResponseController(x).Flush() // or a short body would get a length, which leaves no room for trailers
	}
	for name, values := range response.Trailer {
		if _, ok := announced[name]; !ok {
			name = http.TrailerPrefix + name
		}
		x.Header()[name] = values
	}
}

// switchProtocols has ReverseProxy check the application's choice of protocol, and join the two connections.
func (x *exchange) switchProtocols(response *http.Response) {
	defer response.Body.Close()
	x.visitor.setCookies(response.Header)
	proxy := httputil.ReverseProxy{
		Rewrite:      func(*httputil.ProxyRequest) {},
		Transport:    receivedResponse{response},
		ErrorHandler: func(_ http.ResponseWriter, _ *http.Request, err error) { x.fail(err) },
		ErrorLog:     slog.NewLogLogger(x.server.config.Log.Handler(), slog.LevelDebug),
	}
	proxy.ServeHTTP(x, x.request)
}

type receivedResponse struct{ response *http.Response }

func (r receivedResponse) RoundTrip(*http.Request) (*http.Response, error) { return r.response, nil }

// copyBody sends a stream's data at once, and that of other responses when a buffer is full or the application pauses.
func (x *exchange) copyBody(response *http.Response) error {
	if response.Body == http.NoBody {
		return nil
	}
	isStream := response.ContentLength < 0 || isEventStream(response.Header)
	buffer, flusher := copyBuffers.Get(), newPauseFlusher(x.ResponseWriter)
	defer copyBuffers.Put(buffer)
	defer flusher.release()
	if isStream {
		flusher.hurry() // a client may wait for the headers before it sends anything
	}
	for {
		n, readErr := flusher.read(response.Body, buffer)
		if readErr != nil {
			x.meter.countBody(response, readErr)
		}
		if n > 0 {
			if _, err := x.Write(buffer[:n]); err != nil {
				return err
			}
		}
		if errors.Is(readErr, io.EOF) {
			return nil
		}
		if isStream {
			_ = http.NewResponseController(x).Flush() // the next write fails too
		}
		if readErr != nil {
			return readErr
		}
	}
}

type (
	copyBuffer [32 << 10]byte
	bufferPool struct{ pool sync.Pool }
)

var copyBuffers = bufferPool{sync.Pool{New: func() any { return new(copyBuffer) }}}

func (p *bufferPool) Get() []byte  { return p.pool.Get().(*copyBuffer)[:] }
func (p *bufferPool) Put(b []byte) { p.pool.Put((*copyBuffer)(b)) }
