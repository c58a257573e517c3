package ingress

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"golang.org/x/net/websocket"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/mesh-control/mesh/internal/network/httpconn"
	"github.com/mesh-control/mesh/internal/network/ingress/control"
)

func TestBodiesArriveIntact(t *testing.T) {
	eachPath(t, func(t *testing.T, front, back *node) {
		for _, protocol := range []string{"http", "h2c"} {
			back.deploy(reply(":"), control.Route{Host: shop, Protocol: protocol})
			for _, client := range []*http.Transport{front.client(false), front.client(true)} {
				for _, size := range []int{0, 1, maxBufferedBody, maxBufferedBody + 1, 3 << 20} {
					body := strings.Repeat("x", size)
					if got := post(client, body); got != "200 :"+body {
						t.Errorf("%s, %d bytes: got %d bytes: %.100s", protocol, size, len(got), got)
					}
				}
			}
		}
	})
}

// Each event is sent only after the previous one has come back, so buffering in either direction blocks the test.
func TestUploadsAndEventsAreStreamed(t *testing.T) {
	eachPath(t, func(t *testing.T, front, back *node) {
		back.deploy(func(w http.ResponseWriter, r *http.Request) {
			http.NewResponseController(w).EnableFullDuplex()
			w.Header().Set("Content-Type", "text/event-stream")
			io.Copy(httpconn.FlushWriter{To: w}, io.MultiReader(strings.NewReader(":"), r.Body))
			w.Header().Set(http.TrailerPrefix+"Events", "3")
		})
		for major, http2 := range map[int]bool{1: false, 2: true} {
			body, upload := io.Pipe()
			response := must(front.client(http2).RoundTrip(must(http.NewRequest(http.MethodPost, shopURL, body))))
			expect(t, "HTTP version", response.ProtoMajor, major)
			expect(t, "first byte", readAll(io.LimitReader(response.Body, 1)), ":")
			for i := range 3 {
				event := fmt.Sprintf("data: %d\n\n", i)
				io.WriteString(upload, event)
				expect(t, "event", readAll(io.LimitReader(response.Body, int64(len(event)))), event)
			}
			upload.Close()
			expect(t, "end of the response", summary(response, nil), "200")
			expect(t, "trailer", response.Trailer.Get("Events"), "3")
		}
	})
}

var echoWebSocket = websocket.Handler(func(conn *websocket.Conn) { io.Copy(conn, conn) }).ServeHTTP

// openWebSocket returns a function that checks that the WebSocket still echoes.
func openWebSocket(n *node, host string) (ping func()) {
	conn := n.dial(true)
	socket := must(websocket.NewClient(must(websocket.NewConfig("wss://"+host+"/", shopURL)), conn))
	return func() {
		conn.SetDeadline(time.Now().Add(time.Minute))
		io.WriteString(socket, "ping")
		expect(n.t, "echo", readAll(io.LimitReader(socket, 4)), "ping")
	}
}

func TestWebSocketDoesNotDelayASwitch(t *testing.T) {
	eachPath(t, func(t *testing.T, front, back *node) {
		back.deploy(echoWebSocket)
		ping := openWebSocket(front, shop)
		ping()
		back.deploy(reply("new"))
		ping()
	}, func(c *Config) { c.timeouts.drain = time.Hour })
}

func TestGRPC(t *testing.T) {
	eachPath(t, func(t *testing.T, front, back *node) {
		listener, server, service := must(net.Listen("tcp", "127.0.0.1:0")), grpc.NewServer(), health.NewServer()
		healthpb.RegisterHealthServer(server, service)
		go server.Serve(listener)
		defer server.Stop()
		route := control.Route{Host: shop, Port: listener.Addr().(*net.TCPAddr).Port, Protocol: "h2c"}
		check(t, back.Set(t.Context(), control.Backend{ID: shopID, Address: "127.0.0.1", Routes: []control.Route{route}}))
		conn := must(grpc.NewClient(front.config.HTTPS, grpc.WithNoProxy(), grpc.WithTransportCredentials(credentials.NewTLS(clientTLS(shop)))))
		defer conn.Close()
		client := healthpb.NewHealthClient(conn)

		for range 20 {
			_, err := client.Check(t.Context(), &healthpb.HealthCheckRequest{})
			check(t, err)
			_, err = client.Check(t.Context(), &healthpb.HealthCheckRequest{Service: "unknown"})
			expect(t, "code of a response that has only trailers", status.Code(err), codes.NotFound)
		}
		stream := must(client.Watch(t.Context(), &healthpb.HealthCheckRequest{}))
		expect(t, "first message", must(stream.Recv()).Status, healthpb.HealthCheckResponse_SERVING)
		service.Shutdown()
		expect(t, "second message", must(stream.Recv()).Status, healthpb.HealthCheckResponse_NOT_SERVING)
	})
}

func TestApplicationCanRejectAnUnfinishedUpload(t *testing.T) {
	eachPath(t, func(t *testing.T, front, back *node) {
		back.deploy(func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, "too large", http.StatusRequestEntityTooLarge)
		})
		conn := front.dial(true)
		expect(t, "response", send(conn, "POST /", shop, "Content-Length: 100000000"), "413 too large")
	})
}

// Closing with unread data resets the connection, so the response races with the failure of the ingress's next write.
func TestRefusalOfAnUploadSurvivesAReset(t *testing.T) {
	eachPath(t, func(t *testing.T, front, back *node) {
		back.deploy(func(w http.ResponseWriter, r *http.Request) {
			io.CopyN(io.Discard, r.Body, 100_000)
			conn, _, _ := http.NewResponseController(w).Hijack()
			io.WriteString(conn, "HTTP/1.1 413 Too Large\r\nConnection: close\r\nContent-Length: 9\r\n\r\ntoo large")
			conn.Close()
		})
		body, http2 := strings.Repeat("x", 20<<20), front.client(true)
		for range 30 {
			expect(t, "HTTP/2 response", post(http2, body), "413 too large")
			// Go's HTTP/1 client has the same race, so it is not used here.
			conn := front.dial(true)
			fmt.Fprintf(conn, "POST / HTTP/1.1\r\nHost: %s\r\nContent-Length: %d\r\n\r\n", shop, len(body))
			go io.Copy(conn, struct{ io.Reader }{strings.NewReader(body)})
			expect(t, "HTTP/1.1 response", summary(http.ReadResponse(bufio.NewReader(conn), nil)), "413 too large")
			conn.Close()
		}
	})
}

// The application sends each part only after the client has received the previous one.
func TestSlowResponseOfKnownLengthIsStreamed(t *testing.T) {
	eachPath(t, func(t *testing.T, front, back *node) {
		lines := make(chan string)
		defer close(lines)
		back.deploy(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Length", "6")
			io.WriteString(httpconn.FlushWriter{To: w}, "")
			for range 3 {
				io.WriteString(httpconn.FlushWriter{To: w}, <-lines)
			}
		})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for _, http2 := range []bool{false, true} {
			response, err := front.client(http2).RoundTrip(must(http.NewRequestWithContext(ctx, http.MethodGet, shopURL, nil)))
			check(t, err)
			expect(t, "length", response.ContentLength, 6)
			for _, line := range []string{"1\n", "2\n", "3\n"} {
				lines <- line
				expect(t, "line", readAll(io.LimitReader(response.Body, 2)), line)
			}
			response.Body.Close()
		}
	})
}

func TestTruncatedResponseIsAnError(t *testing.T) {
	eachPath(t, func(t *testing.T, front, back *node) {
		back.deploy(func(w http.ResponseWriter, _ *http.Request) {
			io.WriteString(httpconn.FlushWriter{To: w}, "half")
			panic(http.ErrAbortHandler)
		})
		expect(t, "response", post(front.client(false), ""), "unexpected EOF")
	})
}

func TestDisconnectCancelsTheApplicationsRequest(t *testing.T) {
	eachPath(t, func(t *testing.T, front, back *node) {
		conn, cancelled := front.dial(true), make(chan struct{})
		back.deploy(func(_ http.ResponseWriter, r *http.Request) {
			conn.Close()
			<-r.Context().Done()
			close(cancelled)
		})
		send(conn, "GET /", shop)
		<-cancelled
		eventually(t, "no active request", func() bool { return front.server.active.Load()+back.server.active.Load() == 0 })
	})
}
