package foundation

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/url"
	"path/filepath"
	"slices"
	"strconv"
	"time"
)

// Broker configures one RabbitMQ server. Clients must use TLS. The management API and the Erlang ports listen
// only on loopback.
type Broker struct {
	Dir            string // contains all of the server's files, including the Erlang cookie
	NodeName       string // Erlang node name; the default is mesh@localhost
	AMQPSPort      int
	ManagementPort int
	DistPort       int // Erlang distribution port, used by rabbitmqctl
	EPMDPort       int // port of this server's own Erlang port mapper (epmd)
	Listen         []string
	User           string // user to run as; "" means the current user
	CertPEM        []byte // server certificate, optionally followed by its CA chain
	KeyPEM         []byte
	// AdminUser and AdminPassword define the account created on first start, instead of guest.
	AdminUser, AdminPassword string
	// ConsumerTimeout is how long a delivery may stay unacknowledged before the broker
	// closes its channel. Zero is DefaultConsumerTimeout.
	ConsumerTimeout time.Duration
	// Settings are appended to rabbitmq.conf verbatim.
	Settings map[string]string
}

// DefaultConsumerTimeout is the default acknowledgement timeout. It far exceeds any build's deadline, because
// a builder acknowledges a build request only when the build has finished.
const DefaultConsumerTimeout = 24 * time.Hour

// maxMessage is the broker's message size limit in bytes. Larger content belongs in the registry, with only
// its digest in the message.
const maxMessage = 16 << 20

// BrokerBin returns the program directory of the newest installed RabbitMQ.
func BrokerBin() (string, error) {
	server, err := findNewestProgram("/usr/lib/rabbitmq/lib/rabbitmq_server-*/sbin/rabbitmq-server", "RabbitMQ", "rabbitmq-server")
	return filepath.Dir(server), err
}

// Init creates RabbitMQ's directories and writes its configuration.
func (b Broker) Init(context.Context) error {
	if b.AdminUser == "" || b.AdminPassword == "" {
		return errors.New("prepare RabbitMQ: administrator name and password are required")
	}
	if len(b.CertPEM) == 0 || len(b.KeyPEM) == 0 {
		return errors.New("prepare RabbitMQ: certificate and key are required")
	}
	if _, err := BrokerBin(); err != nil {
		return err
	}
	for _, dir := range []string{b.Dir, b.path("mnesia"), b.path("log")} {
		if err := createPrivateDir(dir, b.User); err != nil {
			return err
		}
	}
	files := map[string][]byte{
		"server.crt":      b.CertPEM,
		"server.key":      b.KeyPEM,
		"rabbitmq.conf":   b.renderRabbitMQConfig(),
		"enabled_plugins": []byte("[rabbitmq_management].\n"),
	}
	for name, data := range files {
		if err := writeOwnedFile(b.path(name), data, 0o600, b.User); err != nil {
			return err
		}
	}
	return b.writeLauncher()
}

func (b Broker) renderRabbitMQConfig() []byte {
	var out bytes.Buffer
	set := func(key, value string) { fmt.Fprintf(&out, "%s = %s\n", key, value) }
	timeout := b.ConsumerTimeout
	if timeout == 0 {
		timeout = DefaultConsumerTimeout
	}
	set("listeners.tcp", "none")
	for i, address := range b.listenAddresses() {
		set("listeners.ssl."+strconv.Itoa(i+1), net.JoinHostPort(address, strconv.Itoa(b.AMQPSPort)))
	}
	set("ssl_options.certfile", b.path("server.crt"))
	set("ssl_options.keyfile", b.path("server.key"))
	set("ssl_options.verify", "verify_none")
	set("ssl_options.versions.1", "tlsv1.3")
	set("ssl_options.versions.2", "tlsv1.2")
	set("management.tcp.ip", "127.0.0.1")
	set("management.tcp.port", strconv.Itoa(b.ManagementPort))
	set("default_user", b.AdminUser)
	set("default_pass", b.AdminPassword)
	set("consumer_timeout", strconv.FormatInt(timeout.Milliseconds(), 10))
	set("max_message_size", strconv.Itoa(maxMessage))
	set("log.console", "true")
	set("log.console.level", "warning")
	set("log.file", "false")
	for _, key := range slices.Sorted(maps.Keys(b.Settings)) {
		set(key, b.Settings[key])
	}
	return out.Bytes()
}

// Command returns the command that runs RabbitMQ in the foreground. SIGTERM stops it gracefully. The
// command stays valid when the RabbitMQ package is upgraded.
func (b Broker) Command() (Command, error) {
	bin, err := BrokerBin()
	if err != nil {
		return Command{}, err
	}
	return Command{
		Exec: b.launcherPath(), Args: []string{filepath.Join(bin, "rabbitmq-server")}, Dir: b.Dir, User: b.User,
		Env: b.environment(),
	}, nil
}

// Control returns a rabbitmqctl command for this server, which must be running.
func (b Broker) Control(args ...string) (Command, error) {
	bin, err := BrokerBin()
	if err != nil {
		return Command{}, err
	}
	return Command{Exec: filepath.Join(bin, "rabbitmqctl"), Args: args, Dir: b.Dir, User: b.User, Env: b.environment()}, nil
}

func (b Broker) environment() []string {
	name := b.NodeName
	if name == "" {
		name = "mesh@localhost"
	}
	return append(baseEnvironment(b.Dir),
		"RUNNING_UNDER_SYSTEMD=true", // makes the start script exec the server instead of forking it
		"RABBITMQ_NODENAME="+name,
		"RABBITMQ_DIST_PORT="+strconv.Itoa(b.DistPort),
		"ERL_EPMD_PORT="+strconv.Itoa(b.EPMDPort),
		"ERL_EPMD_ADDRESS=127.0.0.1",
		"RABBITMQ_CONF_ENV_FILE=/dev/null",
		"RABBITMQ_CONFIG_FILE="+b.path("rabbitmq.conf"),
		"RABBITMQ_ENABLED_PLUGINS_FILE="+b.path("enabled_plugins"),
		"RABBITMQ_MNESIA_BASE="+b.path("mnesia"),
		"RABBITMQ_LOG_BASE="+b.path("log"),
		"RABBITMQ_PID_FILE="+b.PidFile(),
		"RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS=-kernel inet_dist_use_interface {127,0,0,1}",
	)
}

// ReadConsumerTimeout returns the running server's acknowledgement timeout. It takes a second or two, because
// rabbitmqctl starts an Erlang VM.
func (b Broker) ReadConsumerTimeout(ctx context.Context) (time.Duration, error) {
	command, err := b.Control("--silent", "eval", "{ok, T} = application:get_env(rabbit, consumer_timeout), T.")
	if err != nil {
		return 0, err
	}
	cmd, err := command.Cmd(ctx)
	if err != nil {
		return 0, err
	}
	out, err := cmd.CombinedOutput()
	if err != nil {
		return 0, fmt.Errorf("query RabbitMQ's consumer_timeout setting: %w: %s", err, outputTail(out))
	}
	millis, err := strconv.ParseInt(outputTail(out), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("parse RabbitMQ's consumer_timeout setting: %w", err)
	}
	return time.Duration(millis) * time.Millisecond, nil
}

// WaitReady waits until RabbitMQ accepts connections on every address and the administrator can log in to the
// management API.
func (b Broker) WaitReady(ctx context.Context) error {
	return retryUntilSuccess(ctx, "RabbitMQ on port "+strconv.Itoa(b.AMQPSPort), func(ctx context.Context) error {
		if err := b.checkManagementLogin(ctx); err != nil {
			return err
		}
		for _, address := range b.listenAddresses() {
			var dialer net.Dialer
			conn, err := dialer.DialContext(ctx, "tcp", net.JoinHostPort(address, strconv.Itoa(b.AMQPSPort)))
			if err != nil {
				return err
			}
			conn.Close()
		}
		return nil
	})
}

func (b Broker) checkManagementLogin(ctx context.Context) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, b.ManagementURL()+"/api/whoami", nil)
	if err != nil {
		return err
	}
	request.SetBasicAuth(b.AdminUser, b.AdminPassword)
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("RabbitMQ management API returned %s", response.Status)
	}
	return nil
}

// URL returns the AMQPS connection URL for user.
func (b Broker) URL(user, password string) string {
	u := url.URL{
		Scheme: "amqps", User: url.UserPassword(user, password),
		Host: net.JoinHostPort(b.listenAddresses()[0], strconv.Itoa(b.AMQPSPort)), Path: "/",
	}
	return u.String()
}

// ManagementURL returns the management API's loopback URL.
func (b Broker) ManagementURL() string {
	return "http://127.0.0.1:" + strconv.Itoa(b.ManagementPort)
}

// PidFile returns the path of RabbitMQ's PID file.
func (b Broker) PidFile() string { return b.path("pid") }

func (b Broker) path(name string) string { return filepath.Join(b.Dir, name) }

func (b Broker) listenAddresses() []string {
	if len(b.Listen) == 0 {
		return []string{"127.0.0.1"}
	}
	return b.Listen
}
