package ingress

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"
)

// page spans several copy buffers.
var page = func() string {
	var text strings.Builder
	for i := range 4000 {
		fmt.Fprintf(&text, "<li>item %d costs %d</li>\n", i, i*i%977)
	}
	return text.String()
}()

// fetch sends a request with the given header names and values, and leaves the response's body encoded.
func fetch(transport *http.Transport, method, target string, header ...string) *http.Response {
	request := must(http.NewRequest(method, shopURL+target, nil))
	for i := 0; i < len(header); i += 2 {
		request.Header.Add(header[i], header[i+1])
	}
	return must(transport.RoundTrip(request))
}

func (n *node) rawClient(http2 bool) *http.Transport {
	transport := n.client(http2)
	transport.DisableCompression = true
	return transport
}

func decoded(t *testing.T, response *http.Response) io.Reader {
	t.Cleanup(func() { response.Body.Close() })
	switch response.Header.Get("Content-Encoding") {
	case "gzip":
		return must(gzip.NewReader(response.Body))
	case "zstd":
		decoder := must(zstd.NewReader(response.Body, zstd.WithDecoderConcurrency(1)))
		t.Cleanup(decoder.Close)
		return decoder
	}
	return response.Body
}

// servePage serves page with ranges and conditions. The query sets further headers.
func servePage(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.Header().Set("Etag", `"v1"`)
	maps.Copy(w.Header(), r.URL.Query())
	switch r.URL.Path {
	case "/short":
		fmt.Fprint(w, page[:minCompressed-1])
	case "/chunked":
		fmt.Fprint(w, page)
	case "/chunked-short":
		w.(http.Flusher).Flush()
		fmt.Fprint(w, page[:minCompressed-1])
	default:
		http.ServeContent(w, r, "", time.Time{}, strings.NewReader(page))
	}
}

func neverAStream(c *Config) { c.timeouts.stream = time.Minute }

func TestCompressionSkipsRequestsOfOtherSitesWithCredentials(t *testing.T) {
	eachPath(t, func(t *testing.T, front, back *node) {
		back.deploy(servePage)
		transport := front.rawClient(false)
		for name, c := range map[string]struct{ site, header, value, want string }{
			"own page":           {"same-origin", "Cookie", "session=1", "gzip"},
			"typed address":      {"none", "Cookie", "session=1", "gzip"},
			"another site":       {"cross-site", "Cookie", "session=1", ""},
			"sibling host name":  {"same-site", "Cookie", "session=1", ""},
			"older browser":      {"", "Cookie", "session=1", ""},
			"basic login":        {"cross-site", "Authorization", "Basic YTpi", ""},
			"token of an API":    {"", "Authorization", "Bearer token", "gzip"},
			"without credential": {"cross-site", "Accept", "text/html", "gzip"},
		} {
			response := fetch(transport, http.MethodGet, "/", "Accept-Encoding", "gzip", "Sec-Fetch-Site", c.site, c.header, c.value)
			expect(t, name+": Content-Encoding", response.Header.Get("Content-Encoding"), c.want)
			expect(t, name+": the body is the page", string(must(io.ReadAll(decoded(t, response)))) == page, true)
		}
	})
}

func TestCompressionChoosesResponsesAndEncodings(t *testing.T) {
	const both, varies = "gzip, deflate, br, zstd", "Accept-Encoding"
	with := func(name, value string) string { return "/?" + url.Values{name: {value}}.Encode() }
	eachPath(t, func(t *testing.T, front, back *node) {
		back.deploy(servePage)
		for _, transport := range []*http.Transport{front.rawClient(false), front.rawClient(true)} {
			for _, c := range []struct{ target, accept, encoding, vary, etag string }{
				{"/", both, "zstd", varies, `"v1-mesh-zstd"`},
				{"/", "GZIP", "gzip", varies, `"v1-mesh-gzip"`},
				{"/", "zstd;q=0.5, gzip", "gzip", varies, `"v1-mesh-gzip"`},
				{"/", "zstd;q=0, gzip; q=0", "", varies, `"v1"`},
				{"/", "gzip;q=0.1, identity", "", varies, `"v1"`},
				{"/", "br", "", varies, `"v1"`},
				{"/", "", "", varies, `"v1"`},
				{"/chunked", both, "zstd", varies, `"v1-mesh-zstd"`},
				{"/chunked-short", both, "", varies, `"v1"`},
				{"/short", both, "", "", `"v1"`},
				{with("Etag", `W/"v1"`), both, "zstd", varies, `W/"v1"`},
				{with("Vary", "Origin"), "gzip", "gzip", "Origin,Accept-Encoding", `"v1-mesh-gzip"`},
				{with("Vary", "accept-encoding"), "gzip", "gzip", "accept-encoding", `"v1-mesh-gzip"`},
				{with("Content-Type", "image/svg+xml"), "gzip", "gzip", varies, `"v1-mesh-gzip"`},
				{with("Content-Type", "image/png"), both, "", "", `"v1"`},
				{with("Content-Type", "text/event-stream"), both, "", "", `"v1"`},
				{with("Content-Type", "application/grpc+json"), both, "", "", `"v1"`},
				{with("Content-Encoding", "br"), both, "br", "", `"v1"`},
				{with("Cache-Control", "public, no-transform"), both, "", "", `"v1"`},
				{with("X-Accel-Buffering", "no"), both, "", "", `"v1"`},
				{with("Content-Digest", "sha-256=:AA==:"), both, "", "", `"v1"`},
			} {
				name, want := c.target+" with "+c.accept, page
				if strings.HasSuffix(c.target, "short") {
					want = page[:minCompressed-1]
				}
				response := fetch(transport, http.MethodGet, c.target, "Accept-Encoding", c.accept)
				expect(t, name+": Content-Encoding", response.Header.Get("Content-Encoding"), c.encoding)
				expect(t, name+": Vary", strings.Join(response.Header["Vary"], ","), c.vary)
				expect(t, name+": ETag", response.Header.Get("Etag"), c.etag)
				expect(t, name+": body is intact", readAll(decoded(t, response)) == want, true)
			}
		}
		eventually(t, "all encoders to be released", func() bool { return front.server.encoders.Load() == 0 })
	}, neverAStream)
}

func TestCompressionKeepsConditionsAndRangesCorrect(t *testing.T) {
	const zipped = `"v1-mesh-gzip"`
	n := startMesh(t, 1)[0]
	n.deploy(servePage)
	transport := n.rawClient(true)
	for _, c := range []struct {
		method, accept string
		header         []string
		want           string // status, encoding, ETag, Accept-Ranges and length of the decoded body
	}{
		{"GET", "gzip", nil, fmt.Sprint(`200 gzip "v1-mesh-gzip"  `, len(page))},
		{"GET", "gzip", []string{"If-None-Match", `"v0", ` + zipped}, `304  "v1-mesh-gzip"  0`},
		{"GET", "gzip", []string{"If-None-Match", "W/" + zipped}, `304  "v1-mesh-gzip"  0`},
		{"GET", "gzip", []string{"If-None-Match", `"v1"`}, `304  "v1"  0`},
		{"GET", "gzip", []string{"If-None-Match", `"v0-mesh-gzip"`}, fmt.Sprint(`200 gzip "v1-mesh-gzip"  `, len(page))},
		{"GET", "", []string{"If-None-Match", zipped}, fmt.Sprint(`200  "v1" bytes `, len(page))},
		{"PUT", "", []string{"If-Match", zipped}, fmt.Sprint(`200  "v1" bytes `, len(page))},
		{"GET", "gzip", []string{"Range", "bytes=0-4999"}, `206  "v1" bytes 5000`},
		{"GET", "gzip", []string{"Range", "bytes=0-9"}, `206  "v1" bytes 10`},
		{"GET", "gzip", []string{"Range", "bytes=0-4999", "If-Range", zipped}, fmt.Sprint(`200  "v1" bytes `, len(page))},
		{"HEAD", "gzip", nil, `200  "v1" bytes 0`},
	} {
		response := fetch(transport, c.method, "/", append(c.header, "Accept-Encoding", c.accept)...)
		name, header := fmt.Sprint(c.method, c.header), response.Header
		size := len(readAll(decoded(t, response)))
		got := fmt.Sprintf("%d %s %s %s %d", response.StatusCode, header.Get("Content-Encoding"), header.Get("Etag"), header.Get("Accept-Ranges"), size)
		expect(t, name, got, c.want)
		expect(t, name+": Vary", header.Get("Vary"), "Accept-Encoding")
	}
}

// pauseAfter sends the start of page without a length, and the rest when resume is closed.
func pauseAfter(size int, resume <-chan struct{}) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/plain")
		fmt.Fprint(w, page[:size])
		w.(http.Flusher).Flush()
		select {
		case <-resume:
			fmt.Fprint(w, page[size:])
		case <-r.Context().Done():
		}
	}
}

func TestCompressionHoldsNoDataBack(t *testing.T) {
	for _, c := range []struct {
		name, accept, encoding string
		size                   int
		option                 func(*Config)
	}{
		{"a stream is not compressed", "gzip", "", 2000, func(*Config) {}},
		{"gzip", "gzip", "gzip", 40_000, neverAStream},
		{"zstd", "zstd", "zstd", 40_000, neverAStream},
	} {
		t.Run(c.name, func(t *testing.T) {
			n, resume := startMesh(t, 1, c.option)[0], make(chan struct{})
			n.deploy(pauseAfter(c.size, resume))
			response := fetch(n.rawClient(false), http.MethodGet, "/", "Accept-Encoding", c.accept)
			expect(t, "Content-Encoding", response.Header.Get("Content-Encoding"), c.encoding)
			body, start := decoded(t, response), make([]byte, c.size)
			must(io.ReadFull(body, start))
			close(resume)
			expect(t, "body is intact", string(start)+readAll(body) == page, true)
		})
	}
}

func TestCompressionIsSkippedWithoutAFreeEncoder(t *testing.T) {
	n := startMesh(t, 1, neverAStream)[0]
	n.deploy(pauseAfter(40_000, nil))
	transport := n.rawClient(true)
	var open []*http.Response
	for i := range maxEncoders + 1 {
		open = append(open, fetch(transport, http.MethodGet, "/", "Accept-Encoding", "gzip"))
		expect(t, fmt.Sprint("response ", i, " is compressed"), open[i].Header["Content-Encoding"] != nil, i < maxEncoders)
	}
	for _, response := range open {
		response.Body.Close()
	}
	eventually(t, "the abandoned responses to release their encoders", func() bool { return n.server.encoders.Load() == 0 })
}

func TestCompressedResponseReportsTruncation(t *testing.T) {
	n := startMesh(t, 1)[0]
	n.deploy(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/html")
		w.Header().Set("Content-Length", fmt.Sprint(len(page)+1))
		fmt.Fprint(w, page)
	})
	response := fetch(n.rawClient(false), http.MethodGet, "/", "Accept-Encoding", "gzip")
	expect(t, "Content-Encoding", response.Header.Get("Content-Encoding"), "gzip")
	if _, err := io.ReadAll(decoded(t, response)); err == nil {
		t.Error("a truncated response was read without an error")
	}
}

func TestCompressionCanBeTurnedOff(t *testing.T) {
	n := startMesh(t, 1, func(c *Config) { c.Compress = false })[0]
	n.deploy(servePage)
	response := fetch(n.rawClient(false), http.MethodGet, "/", "Accept-Encoding", "gzip")
	expect(t, "Content-Encoding and Vary", response.Header.Get("Content-Encoding")+response.Header.Get("Vary"), "")
	expect(t, "body is intact", readAll(decoded(t, response)) == page, true)
}

func TestOtherResponsesCostNoAllocation(t *testing.T) {
	response := &http.Response{StatusCode: http.StatusOK, ContentLength: 1 << 20, Header: http.Header{"Content-Type": {"image/png"}}}
	request, x := http.Header{"Accept-Encoding": {"gzip, zstd"}}, &exchange{}
	expect(t, "allocations", testing.AllocsPerRun(10, func() {
		restoreETags(request)
		x.compress(response)
	}), 0)
}

// BenchmarkEncode reports the memory of an encoder as the allocations of the variant "new".
func BenchmarkEncode(b *testing.B) {
	for _, e := range []*encoding{zstdEncoding, gzipEncoding} {
		for _, variant := range []string{"pooled", "new"} {
			b.Run(e.name+"/"+variant, func(b *testing.B) {
				var output bytes.Buffer
				b.ReportAllocs()
				b.SetBytes(int64(len(page)))
				for used := e; b.Loop(); {
					if output.Reset(); variant == "new" {
						used = &encoding{newCompressor: e.newCompressor}
					}
					body := used.encode(io.NopCloser(strings.NewReader(page)), new(atomic.Int64))
					check(b, relay(&output, body))
					body.Close()
				}
				b.ReportMetric(float64(len(page))/float64(output.Len()), "ratio")
			})
		}
	}
}
