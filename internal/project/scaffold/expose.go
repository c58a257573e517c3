package scaffold

import (
	"cmp"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strconv"

	"github.com/mesh-control/mesh/schema"
)

// protocol is the kind of server that a project's source suggests.
type protocol int

const (
	unknownProtocol protocol = iota
	httpProtocol
	grpcProtocol
	otherProtocol
)

var (
	httpServer = regexp.MustCompile(`\bhttp\.(ListenAndServe|Serve|HandleFunc|ResponseWriter|createServer|server)|HTTP/1\.|` +
		`(from |require\()["'](node:)?(http|express|fastify|koa|hono|@hapi)["'/]|\breact-scripts start\b|` +
		`\b(tornado|gunicorn|uvicorn|uwsgi|aiohttp\.web|axum|actix_web|rocket::|warp::|` +
		`gin-gonic|labstack/echo|gofiber|httpd|nginx|caddy|apache2|puma)\b`)
	grpcServer   = regexp.MustCompile(`\bgrpc\.(NewServer|Server|server)\(|\btonic::transport::Server\b`)
	socketServer = regexp.MustCompile(`\bnet\.(Listen\w*|createServer)\(|["'](node:)?net["']\)\.createServer|\bTcpListener\b|\bsocketserver\b|\bSOCK_STREAM\b`)
)

func detectProtocol(source string) protocol {
	switch {
	case httpServer.MatchString(source):
		return httpProtocol
	case grpcServer.MatchString(source):
		return grpcProtocol
	case socketServer.MatchString(source):
		return otherProtocol
	}
	return unknownProtocol
}

const grpcPort = 50051

var (
	// webPorts lists the usual ports of web servers, in order of preference.
	webPorts = []int{80, 8080, 3000, 8000, 5000, 4000, 8888}
	// otherPorts lists the usual ports of databases, brokers, mail, debuggers and TLS, which a route cannot forward to.
	otherPorts = []int{
		21, 22, 23, 25, 53, 110, 143, 389, 443, 465, 587, 636, 993, 995, 1025, 1433, 1521, 1883, 2181, 2222, 3306, 4222, 5005, 5432, 5671, 5672,
		6379, 6667, 8443, 8883, 9042, 9092, 9229, 11211, 25565, 26257, 27017,
	}
	// aliveStatuses are the responses that show that a server works. Many have no page at /, or require a login for it.
	aliveStatuses = []int{
		http.StatusOK, http.StatusNoContent, http.StatusMovedPermanently, http.StatusFound, http.StatusSeeOther, http.StatusTemporaryRedirect,
		http.StatusPermanentRedirect, http.StatusUnauthorized, http.StatusForbidden, http.StatusNotFound, http.StatusMethodNotAllowed,
		http.StatusUpgradeRequired,
	}
)

// listener is what is known of the program as a server.
type listener struct {
	ports    []schema.Port
	protocol protocol
	loopback bool
	guessed  bool // the port is only a default
	checked  bool // the image has a HEALTHCHECK
}

// webPort returns the port that most likely speaks HTTP, or 0.
func (l listener) webPort() int {
	for _, number := range webPorts {
		if l.protocol != otherProtocol && slices.Contains(l.ports, schema.Port{Container: number}) {
			return number
		}
	}
	for _, port := range l.ports {
		if l.protocol != otherProtocol && port.Protocol == "" && !slices.Contains(otherPorts, port.Container) {
			return port.Container
		}
	}
	return 0
}

// expose makes the program reachable, through a route or on published ports, and adds a health check.
func (p *project) expose(l listener) {
	if p.options.Routes {
		p.routeWebPort(l)
	} else {
		p.publishPorts(l)
	}
}

func (p *project) routeWebPort(l listener) {
	web := cmp.Or(p.options.Port, l.webPort())
	if l.guessed && l.protocol != httpProtocol && l.protocol != grpcProtocol {
		web, l.ports = p.options.Port, nil // a check of the route would roll back a worker
	}
	for _, port := range l.ports {
		if port != (schema.Port{Container: web}) {
			p.addWarning(`port %d/%s stays private; to open it on the node, add it to "ports"`, port.Container, port.Published().Protocol)
		}
	}
	if web == 0 {
		p.addDecision("found no HTTP port, so the module has no route; if the program serves HTTP, name its port with %s", p.options.portLabel())
		return
	}
	if l.guessed {
		p.addDecision("found no listening port in the source, so %d is assumed; name another with %s", web, p.options.portLabel())
	}
	if l.loopback {
		p.addDecision("the program seems to listen on loopback, which the route cannot reach; make it listen on 0.0.0.0:%d", web)
	}
	route := schema.Route{Host: p.options.Host, Port: web}
	if l.protocol == grpcProtocol || web == grpcPort {
		route.Protocol = schema.ProtocolH2C // the host checks that the route's port accepts connections
	} else if !l.checked {
		p.container.Health = &schema.Health{Path: "/", Status: aliveStatuses}
	}
	p.container.Routes = []schema.Route{route}
}

func (p *project) publishPorts(l listener) {
	web := cmp.Or(p.options.Port, l.webPort())
	if given := (schema.Port{Container: p.options.Port}); given.Container != 0 && !slices.Contains(l.ports, given) {
		l.ports = append(l.ports, given)
	}
	if l.loopback {
		port := l.ports[0].Container
		p.container.Networks, p.container.Health = []string{"host"}, tcpHealthCheck("127.0.0.1", port)
		p.addWarning(`the program listens on loopback, which a published port cannot reach, so it shares the node's network and answers on 127.0.0.1:%d there; `+
			`to serve other machines, listen on 0.0.0.0 and replace "networks" with "ports"`, port)
		return
	}
	p.container.Ports = l.ports
	first := slices.IndexFunc(l.ports, func(port schema.Port) bool { return port.Protocol == "" })
	probablyHTTP := l.protocol == httpProtocol || (l.protocol == unknownProtocol && slices.Contains(webPorts, web))
	switch {
	case l.guessed: // a failing check would make the host roll back a working program
		p.addWarning(`found no listening port in the source, so %d is assumed and not checked; correct or remove "ports"`, defaultPort)
	case l.checked || first < 0:
	case web != 0 && web != grpcPort && probablyHTTP:
		p.container.Health = &schema.Health{Path: "/", Port: web, Status: aliveStatuses}
	default:
		p.container.Health = tcpHealthCheck("${node.address}", l.ports[first].Container)
	}
	if web != 0 {
		p.addWarning("port %d is published on the node; for an HTTPS address instead, delete module.json and run init with --routes", web)
	}
}

func (p *project) setPortVariable(port int) {
	setEnv(&p.container, "PORT", strconv.Itoa(port))
}

func tcpHealthCheck(host string, port int) *schema.Health {
	return &schema.Health{TCP: fmt.Sprintf("%s:%d", host, port)}
}
