package composefile

import (
	"cmp"
	"net/netip"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/mesh-control/mesh/schema"
)

// What a port is for is inferred from its number in the container, and from the name of the image.
var (
	databaseImage = regexp.MustCompile(`^(postgres(ql)?|postgis|pgvector|timescaledb(-ha)?|pgbouncer|mysql(-server)?|mariadb|percona(-server)?|mongo(db)?|` +
		`redis(mod|-stack-server)?|valkey|keydb|dragonfly|memcached|elasticsearch|opensearch|cassandra|scylla|couchdb|clickhouse(-server)?|` +
		`cockroach|azure-sql-edge|etcd|(cp-)?(zookeeper|kafka)|redpanda|rabbitmq|nats|qdrant)$`)
	proxyImage    = regexp.MustCompile(`nginx|caddy|traefik|haproxy|envoy|httpd|proxy|gateway`)
	databasePorts = []int{
		1433, 1521, 2181, 2379, 3306, 4222, 5432, 5672, 5984, 6379, 6432, 7687, 8123, 9042, 9092, 9200, 9300, 11211, 26257, 26379, 27017, 29092, 33060,
	}
	debuggerPorts = []int{2345, 2375, 2376, 5005, 9229, 9230} // any client can run code
	tlsPorts      = []int{443, 8443, 9443}
	webPorts      = []int{80, 81, 1337, 2368, 4000, 4200, 4321, 5000, 5173, 5601, 5678, 8888, 9000, 9090}
	// otherPorts are well known for mail, SSH, media, games, logs and other protocols than HTTP/1.
	otherPorts = []int{
		1025, 1080, 1194, 1883, 1935, 2022, 2222, 3389, 3478, 4317, 5044, 5060, 5222, 5900, 6667, 6881, 7777, 8883, 22000, 25565, 25575, 27015, 50051,
	}
)

func imageName(s types.ServiceConfig) string { return shortImageName(s.Image) }

func shortImageName(reference string) string {
	name, _, _ := strings.Cut(reference, "@")
	name, _, _ = strings.Cut(path.Base(name), ":")
	return name
}

// IsDatabaseImage reports whether an image is that of a well-known database or broker.
func IsDatabaseImage(reference string) bool {
	return databaseImage.MatchString(shortImageName(reference))
}

func isDatabase(s types.ServiceConfig) bool { return IsDatabaseImage(s.Image) }

var (
	nameWord     = regexp.MustCompile(`[a-z0-9]+`)
	databaseWord = regexp.MustCompile(`^(db|database|cache|search|broker|mssql|oracle|neo4j)$`)
)

// mayBeDatabase reports whether a word of an image's or service's name, without the tag, suggests a database.
func mayBeDatabase(name string) bool {
	name = path.Dir(name) + "/" + shortImageName(name)
	return slices.ContainsFunc(nameWord.FindAllString(name, -1), func(word string) bool { return databaseImage.MatchString(word) || databaseWord.MatchString(word) })
}

func isDatabasePort(s types.ServiceConfig, port int) bool {
	return isDatabase(s) || slices.Contains(databasePorts, port)
}

// isNotHTTP reports whether a port is known to speak another protocol, or must not be public.
func isNotHTTP(s types.ServiceConfig, port int) bool {
	isUDP := slices.ContainsFunc(s.Ports, func(p types.ServicePortConfig) bool { return int(p.Target) == port && p.Protocol != "tcp" })
	isFastCGI := port == 9000 && strings.Contains(s.Image, "fpm")
	isReserved := port < 1024 && !slices.Contains(webPorts, port)
	return isUDP || isFastCGI || isReserved || isDatabasePort(s, port) || slices.Contains(slices.Concat(debuggerPorts, tlsPorts, otherPorts), port)
}

// isWebPort reports whether there is a sign that a published port speaks HTTP.
func isWebPort(s types.ServiceConfig, p types.ServicePortConfig) bool {
	port := int(p.Target)
	isUsual := slices.Contains(webPorts, port) || port/10 == 300 || port/100 == 80
	return !isNotHTTP(s, port) && (isUsual || p.Published == "80" || p.AppProtocol == "http" || healthCheckPort(s) == port)
}

var localURL = regexp.MustCompile(`(?:http://(?:localhost|127\.0\.0\.1|0\.0\.0\.0))(?::(\d+)|[/"' ]|$)`)

// healthCheckPort returns the port that a service's health check requests over HTTP, or 0.
func healthCheckPort(s types.ServiceConfig) int {
	match := localURL.FindStringSubmatch(strings.Join(cmp.Or(s.HealthCheck, &types.HealthCheckConfig{}).Test, " "))
	if match == nil {
		return 0
	}
	port, _ := strconv.Atoi(cmp.Or(match[1], "80"))
	return port
}

// likelyWebPort returns the first port that a service exposes, publishes or checks and that may speak HTTP, or 0.
func likelyWebPort(s types.ServiceConfig) int {
	var ports []int
	for _, exposed := range s.Expose {
		port, _ := strconv.Atoi(strings.TrimSuffix(exposed, "/tcp"))
		ports = append(ports, port)
	}
	ports = append(ports, healthCheckPort(s))
	for _, p := range s.Ports {
		ports = append(ports, int(p.Target))
	}
	return cmp.Or(slices.DeleteFunc(ports[:min(len(ports), maxServices)], func(port int) bool { return isNotHTTP(s, port) })...)
}

func isLoopback(p types.ServicePortConfig) bool {
	address, err := netip.ParseAddr(p.HostIP)
	return err == nil && address.IsLoopback()
}

// shouldPublish reports whether one of the service's ports is published on the node, and explains the surprises.
func (c *containerConverter) shouldPublish(p types.ServicePortConfig) bool {
	port, routes := int(p.Target), c.routes[c.service.Name]
	switch isIngressPort := p.Published == "80" || p.Published == "443" || slices.Contains(tlsPorts, port); {
	case p.Mode == "host":
	case c.routes == nil:
		if isWebPort(c.service, p) && !isLoopback(p) {
			c.addWarning(c.keyPath("ports"), `port %d is private; for visitors, import with --routes, or delete its "internal"`, port)
		}
	case p.Protocol == "tcp" && slices.ContainsFunc(routes, func(r schema.Route) bool { return r.Port == port }):
		return false
	case isDatabasePort(c.service, port), slices.Contains(debuggerPorts, port), len(routes) == 0 && isWebPort(c.service, p) && !isLoopback(p) && !isIngressPort:
		// Even an internal port would be open to other modules, and its number would collide with theirs or with Mesh's own servers.
		c.addWarning(c.keyPath("ports"), `port %d stays private, for the project's own services and mesh port-forward; to publish it, give it "mode: host"`, port)
		return false
	case needsIngressPort(p), isIngressPort && (len(routes) > 0 || hasWebPort(c.service)):
		c.addWarning(c.keyPath("ports"), "port %d is not published, because the ingress serves HTTP and HTTPS", port)
		return false
	case len(routes) > 0 && isWebPort(c.service, p) && !slices.ContainsFunc(c.service.Ports, func(other types.ServicePortConfig) bool {
		return int(other.Target) == routes[0].Port
	}):
		c.addWarning(c.keyPath("ports"), "port %d is published, while the route leads to port %d; if the service has moved, run mesh launch --port %[1]d",
			port, routes[0].Port)
	}
	return true
}
