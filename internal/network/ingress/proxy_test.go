package ingress

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"slices"
	"testing"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"github.com/mesh-control/mesh/internal/network/ingress/control"
)

func TestHopByHopHeadersAreRemoved(t *testing.T) {
	eachPath(t, func(t *testing.T, front, back *node) {
		back.deployRaw(func(conn net.Conn, r *http.Request) {
			r.Header.Del("Connection") // a tunnel's own
			body := fmt.Sprint(slices.Sorted(maps.Keys(r.Header)), r.Header["Te"])
			fmt.Fprintf(conn, "HTTP/1.1 200 OK\r\nConnection: x-hop\r\nX-Hop: 1\r\nKeep-Alive: timeout=5\r\nSet-Cookie: a=1\r\nSet-Cookie: b=2\r\n"+
				"Date: today\r\nContent-Length: %d\r\n\r\n%s", len(body), body)
		})
		conn := front.dial(true)
		fmt.Fprint(conn, "GET / HTTP/1.1\r\nHost: shop.test\r\nConnection: x-hop , X-Real-IP\r\nX-Hop: 1\r\nKeep-Alive: 1\r\nProxy-Authorization: x\r\n",
			"Proxy-Connection: x\r\nTE: gzip, trailers\r\nUpgrade: websocket\r\nForwarded: for=x\r\nX_Forwarded_For: x\r\nAccept: */*\r\n\r\n")
		response := must(http.ReadResponse(bufio.NewReader(conn), nil))
		expect(t, "request headers", readAll(response.Body),
			"[Accept Te X-Forwarded-For X-Forwarded-Host X-Forwarded-Port X-Forwarded-Proto X-Real-Ip] [trailers]")
		response.Header.Del("Content-Length")
		expect(t, "response headers", fmt.Sprint(response.Header), "map[Date:[today] Set-Cookie:[a=1 b=2]]")
	})
}

func TestEarlyHintsAndTrailersArrive(t *testing.T) {
	eachPath(t, func(t *testing.T, front, back *node) {
		back.deployRaw(func(conn net.Conn, _ *http.Request) {
			io.WriteString(conn, "HTTP/1.1 103 Early Hints\r\nLink: </a.css>\r\n\r\n"+
				"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\nTrailer: Announced\r\n\r\n2\r\nok\r\n0\r\nAnnounced: 1\r\nOther: 2\r\n\r\n")
		})
		for _, http2 := range []bool{false, true} {
			var hints string
			ctx := httptrace.WithClientTrace(t.Context(), &httptrace.ClientTrace{Got1xxResponse: func(status int, header textproto.MIMEHeader) error {
				hints += fmt.Sprint(status, header["Link"])
				return nil
			}})
			response := must(front.client(http2).RoundTrip(must(http.NewRequestWithContext(ctx, http.MethodGet, shopURL, nil))))
			expect(t, "response", summary(response, nil)+response.Header.Get("Link"), "200 ok")
			expect(t, "hints", hints, "103 [</a.css>]")
			expect(t, "trailers", fmt.Sprint(response.Trailer), "map[Announced:[1] Other:[2]]")
		}
	})
}

func TestHeadersOfASilentStreamArrive(t *testing.T) {
	eachPath(t, func(t *testing.T, front, back *node) {
		back.deployRaw(func(conn net.Conn, _ *http.Request) {
			io.WriteString(conn, "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")
		})
		conn := front.dial(true)
		fmt.Fprint(conn, "GET / HTTP/1.1\r\nHost: shop.test\r\n\r\n")
		expect(t, "status", must(http.ReadResponse(bufio.NewReader(conn), nil)).StatusCode, http.StatusOK)
	})
}

// The frames are written here, because Go's client refuses to send these requests.
func TestHTTP2RequestMustBeValidInHTTP1(t *testing.T) {
	n := startMesh(t, 1)[0]
	n.deploy(reply("reached"), control.Route{Host: "link.test"})
	const refused = "The method, host or query is malformed.\n"
	for _, c := range []struct{ method, host, path, want string }{
		{"GET", "LINK.test", "/a b?c=%20", "reached"},
		{"GET /admin", "link.test", "/", refused},
		{"GET", "l\u0130nk.test", "/", refused},
		{"GET", "lin\u212a.test", "/", refused},
		{"GET", "link.test", "/?a HTTP/1.0", refused},
	} {
		config := clientTLS(shop)
		config.NextProtos = []string{"h2"}
		conn := must(tls.Dial("tcp", n.config.HTTPS, config))
		var block bytes.Buffer
		encoder, framer := hpack.NewEncoder(&block), http2.NewFramer(conn, conn)
		for name, value := range map[string]string{":method": c.method, ":scheme": "https", ":authority": c.host, ":path": c.path} {
			check(t, encoder.WriteField(hpack.HeaderField{Name: name, Value: value}))
		}
		io.WriteString(conn, http2.ClientPreface)
		check(t, framer.WriteSettings())
		check(t, framer.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: block.Bytes(), EndStream: true, EndHeaders: true}))
		frame := must(framer.ReadFrame())
		for frame.Header().Type != http2.FrameData && frame.Header().Type != http2.FrameRSTStream {
			frame = must(framer.ReadFrame())
		}
		got := fmt.Sprint(frame)
		if data, ok := frame.(*http2.DataFrame); ok {
			got = string(data.Data())
		}
		expect(t, fmt.Sprint("response to ", c.method, " ", c.host, c.path), got, c.want)
		conn.Close()
	}
}
