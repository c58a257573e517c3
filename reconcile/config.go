package reconcile

import (
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/sha256"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/network/failover"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/access/auditsinks"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/registries"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/secrets"
	"github.com/mesh-control/mesh/reconcile/internal/release/releases"
	"github.com/mesh-control/mesh/reconcile/placement"
	"github.com/mesh-control/mesh/schema"
)

// File is the JSON format of the controller's configuration. Fields for secrets hold file paths, never the
// secrets themselves.
type File struct {
	Mesh    string   `json:"mesh"`
	Version string   `json:"version,omitempty"` // source commit, reported as the version if the binary has none built in
	Listen  []string `json:"listen"`            // host:port addresses
	// Address is the hostname or IP address that other machines connect to. It must be the host part of an
	// entry in Listen. If it is empty, no machine can join.
	Address string `json:"address,omitempty"`
	// Database and Broker are the paths of the JSON credential files ([schema.Credential]) for PostgreSQL and
	// RabbitMQ.
	Database string `json:"database"`
	Broker   string `json:"broker"`
	// BrokerAdmin is a credential file for the broker's management API: URL, user, password and, for TLS, the
	// certificate fingerprint.
	BrokerAdmin string `json:"brokerAdmin"`
	// BrokerAddress is the host:port that nodes use to reach the broker. It defaults to the address in the
	// Broker credential.
	BrokerAddress  string            `json:"brokerAddress,omitempty"`
	Certificate    string            `json:"certificate"`
	Key            string            `json:"key"`
	DeclarationKey string            `json:"declarationKey"`       // PEM, PKCS 8, ed25519
	RegistryKey    string            `json:"registryKey"`          // path of the ed25519 key (PKCS 8 PEM) that signs registry tokens
	Toolchains     map[string]string `json:"toolchains,omitempty"` // toolchain version for each language; Go defaults to the version that built this binary
	// UpstreamInterval is how often upstream image tags are polled. The default is "1h"; "0" disables
	// polling.
	UpstreamInterval string `json:"upstreamInterval,omitempty"`
	// Soak sets [Config.Soak]. The default is "10s".
	Soak string `json:"soak,omitempty"`
	// AuditSinks are file paths or HTTP(S) URLs that receive every audit record.
	AuditSinks []string `json:"auditSinks,omitempty"`
	// Approvals is how many operators besides the requester must approve a batch of commands. The default is
	// 1.
	Approvals *int `json:"approvals,omitempty"`
	// Placer selects the scheduler implementation: "inline" (the default) or "pool-lease". See
	// docs/reference/machines.md.
	Placer string `json:"placer,omitempty"`
	// Placing is the scheduling strategy: "pack" (the default) or "spread". PlacingAmong is the number of
	// top-scoring nodes from which the scheduler picks at random.
	Placing      string `json:"placing,omitempty"`
	PlacingAmong int    `json:"placingAmong,omitempty"`
	// PlacingWeights overrides the weights of scorers, as in "image-cached=2,racks.cool=0.5".
	PlacingWeights string `json:"placingWeights,omitempty"`
	// Retention is "automatic" to delete old builds without confirmation, or "manual", the default.
	Retention string `json:"retention,omitempty"`
	// MetricsAuth makes /metrics require a token.
	MetricsAuth bool `json:"metricsAuth,omitempty"`
}

// Scheduler configures how nodes are chosen for reservations.
type Scheduler struct {
	Plugins []placement.Plugin
	Weights map[string]float64 // weight of each node-scoring function, by name
	TopN    int                // pick at random among this many best nodes; 0 means 5
}

// Config is the controller's configuration after [Load] has read the referenced files.
type Config struct {
	Mesh           string
	Version        string
	Roles          []string
	Listen         []string
	Address        string // host:port that other machines connect to; empty disables joining
	Database       string // PostgreSQL connection URL
	Broker         bus.Config
	Admin          bus.Admin
	BrokerAddress  string
	Certificate    []byte
	Key            []byte
	DeclarationKey ed25519.PrivateKey
	RegistryKey    ed25519.PrivateKey // signs registry tokens
	Toolchains     map[string]string
	// UpstreamInterval is how often upstream image tags are polled; 0 disables polling.
	UpstreamInterval time.Duration
	// Soak is how long a release watches its first replica, unless the module or the request specifies it. 0 also ignores
	// failed requests.
	Soak time.Duration
	// Epoch is included in every signed declaration. It increases with each restore from a backup, so [New]
	// reads it from the database.
	Epoch int64
	// RetentionInterval is how often the registry is scanned for unreferenced content; 0 disables periodic
	// scans.
	RetentionInterval time.Duration
	// AutomaticRetention deletes old builds without confirmation.
	AutomaticRetention bool
	// StreamRecheckInterval is how often the permission of each open stream is checked; 0 means 20 seconds.
	StreamRecheckInterval time.Duration
	Approvals             int  // approvals required for a batch of commands
	MetricsAuth           bool // /metrics requires a token
	Placer                string
	Scheduler             Scheduler
	Plugins               []extension.Extension // created with extension.Plugin
	PluginSources         map[string]string     // digests of the sources of the plugins that mesh-genesis has added, by ID
	Parts                 []extension.Part      // pluggable components, such as node scorers, in addition to those from Plugins
}

// defaultRetentionInterval is how often the registry is scanned for unreferenced content. It is much shorter
// than the grace period before such content is deleted.
const defaultRetentionInterval = 24 * time.Hour

// defaultUpstreamInterval is how often upstream image tags are polled: often enough to notice updates, and
// well below registry rate limits.
const defaultUpstreamInterval = time.Hour

// defaultSoak is long enough for a few requests and an early crash, and short enough to wait for at each release.
const defaultSoak = 10 * time.Second

func parseSoak(text string) (time.Duration, error) {
	if text == "" {
		return defaultSoak, nil
	}
	soak, err := time.ParseDuration(text)
	if err != nil {
		return 0, fmt.Errorf("configuration: soak: expected a duration such as 30s: %w", err)
	}
	if soak < 0 || soak > api.MaxSoak {
		return 0, fmt.Errorf("configuration: soak: %q must be between 0 and 24h", text)
	}
	return soak, nil
}

// Load reads a configuration and the files it references. The argument is a file path or inline JSON.
//
// With inline JSON, the configuration is part of the controller's container definition. Changing the
// configuration therefore recreates the container. Rolling the container back also restores the configuration
// that the older release understands.
func Load(pathOrJSON string) (Config, error) {
	var file File
	read := readJSONConfigFile
	if strings.HasPrefix(pathOrJSON, "{") {
		read = decodeStrictJSON
	}
	if err := read(pathOrJSON, &file); err != nil {
		return Config{}, err
	}
	c := Config{
		Mesh: file.Mesh, Version: file.Version, Listen: file.Listen, Address: file.advertisedAddress(),
		BrokerAddress: file.BrokerAddress, Toolchains: file.Toolchains,
		MetricsAuth: file.MetricsAuth, Placer: file.Placer, Scheduler: Scheduler{TopN: file.PlacingAmong},
	}
	if c.AutomaticRetention = file.Retention == "automatic"; !c.AutomaticRetention && file.Retention != "" && file.Retention != "manual" {
		return c, fmt.Errorf("configuration: \"retention\" must be \"automatic\" or \"manual\", got %q", file.Retention)
	}
	switch file.Placing {
	case "", "pack":
	case "spread":
		c.Scheduler.Weights = map[string]float64{placement.ScoreSpread: 1, placement.ScoreBinpack: 0}
	default:
		return c, fmt.Errorf("configuration: \"placing\" must be \"pack\" or \"spread\", got %q", file.Placing)
	}
	if err := c.Scheduler.overrideWeights(file.PlacingWeights); err != nil {
		return c, err
	}
	var database, broker, admin schema.Credential
	for into, path := range map[*schema.Credential]string{&database: file.Database, &broker: file.Broker, &admin: file.BrokerAdmin} {
		if err := readJSONConfigFile(path, into); err != nil {
			return c, err
		}
	}
	c.Broker, c.Admin = bus.NewConfig(broker), withLoopback(bus.NewAdmin(admin), file.Address)
	c.Broker.Name = "mesh-controller"
	var err error
	if c.Database, err = store.CredentialURL(database); err != nil {
		return c, fmt.Errorf("configuration: %s: %w", file.Database, err)
	}
	if c.Certificate, err = os.ReadFile(file.Certificate); err != nil {
		return c, fmt.Errorf("read the controller's TLS certificate: %w", err)
	}
	if c.Key, err = os.ReadFile(file.Key); err != nil {
		return c, fmt.Errorf("read the controller's TLS private key: %w", err)
	}
	if c.DeclarationKey, err = ReadKey(file.DeclarationKey); err != nil {
		return c, fmt.Errorf("read the key for signing declarations: %w", err)
	}
	if c.RegistryKey, err = ReadKey(file.RegistryKey); err != nil {
		return c, fmt.Errorf("read the key for signing registry tokens: %w", err)
	}
	c.RetentionInterval, c.UpstreamInterval = defaultRetentionInterval, defaultUpstreamInterval
	if file.UpstreamInterval != "" {
		if c.UpstreamInterval, err = time.ParseDuration(file.UpstreamInterval); err != nil || (c.UpstreamInterval != 0 && c.UpstreamInterval < time.Second) {
			return c, fmt.Errorf("configuration: upstreamInterval: %q must be a duration of at least 1s, such as 30m, or 0 to disable polling",
				file.UpstreamInterval)
		}
	}
	if c.Soak, err = parseSoak(file.Soak); err != nil {
		return c, err
	}
	c.Approvals = 1
	if file.Approvals != nil {
		if c.Approvals = *file.Approvals; c.Approvals < 0 {
			return c, fmt.Errorf("configuration: approvals: must not be negative, got %d", c.Approvals)
		}
	}
	for _, sink := range file.AuditSinks {
		if sink == "" { // the configuration has an empty entry when no audit sink is set
			continue
		}
		part, err := auditsinks.Parse(sink)
		if err != nil {
			return c, fmt.Errorf("configuration: auditSinks: %w", err)
		}
		c.Parts = append(c.Parts, part)
	}
	return c, c.Check()
}

// auditSinks returns the audit sinks from the configuration and from plugins.
func (c Config) auditSinks() map[string]extension.AuditSinkFunc {
	parts := slices.Clone(c.Parts)
	for _, plugin := range c.Plugins {
		parts = append(parts, plugin.Parts...)
	}
	return extension.AuditSinks(parts)
}

// advertisedAddress returns the host:port in f.Listen whose host equals f.Address, or "" if there is none.
func (f File) advertisedAddress() string {
	for _, listen := range f.Listen {
		if host, _, err := net.SplitHostPort(listen); err == nil && host == f.Address {
			return listen
		}
	}
	return ""
}

func readJSONConfigFile(path string, into any) error {
	data, err := os.ReadFile(path)
	if err != nil {
		return fmt.Errorf("read configuration: %w", err)
	}
	if err := decodeStrictJSON(string(data), into); err != nil {
		return fmt.Errorf("parse JSON file %s: %w", path, err)
	}
	return nil
}

func decodeStrictJSON(text string, into any) error {
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(into); err != nil {
		return fmt.Errorf("configuration: %w", err)
	}
	return nil
}

// ReadKey reads an ed25519 private key (PEM, PKCS 8).
func ReadKey(path string) (ed25519.PrivateKey, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	block, _ := pem.Decode(text)
	if block == nil {
		return nil, fmt.Errorf("key file %s is not PEM-encoded", path)
	}
	parsed, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		return nil, fmt.Errorf("parse private key in %s: %w", path, err)
	}
	key, ok := parsed.(ed25519.PrivateKey)
	if !ok {
		return nil, fmt.Errorf("%s does not contain an ed25519 key", path)
	}
	return key, nil
}

// Check validates the configuration and reports all problems together.
func (c Config) Check() error {
	var problems []error
	require := func(ok bool, problem string) {
		if !ok {
			problems = append(problems, errors.New(problem))
		}
	}
	require(c.Mesh != "", "mesh: name is required")
	require(c.Database != "", "database: URL is required")
	require(len(c.DeclarationKey) == ed25519.PrivateKeySize, "declarationKey: not an ed25519 key")
	require(len(c.RegistryKey) == ed25519.PrivateKeySize, "registryKey: not an ed25519 key")
	if err := c.Broker.Check(); err != nil {
		problems = append(problems, err)
	}
	if len(problems) > 0 {
		return fmt.Errorf("configuration: %w", errors.Join(problems...))
	}
	return nil
}

// brokerAddress returns the host:port of each broker node, as other machines reach them, separated by spaces.
func (c Config) brokerAddress() string {
	first := c.BrokerAddress
	if u, err := url.Parse(c.Broker.URL); err == nil && first == "" {
		first = u.Host
	}
	return strings.Join(failover.Addresses(first, c.Broker.Addresses), " ")
}

// ownBroker returns the controller's broker as other machines reach it.
func (c Config) ownBroker() schema.Broker {
	return schema.Broker{Addresses: c.brokerAddress(), Fingerprint: strings.Join(c.Broker.Fingerprints, " "), CA: c.Broker.CA}
}

// brokerAccount returns the broker account that the installer created for the controller, or nil if the
// broker URL names a different user.
func (c Config) brokerAccount() *bus.Account {
	u, err := url.Parse(c.Broker.URL)
	if err != nil || u.User.Username() != bus.ControllerName {
		return nil
	}
	password, _ := u.User.Password()
	account := bus.ControllerAccount(password)
	return &account
}

// joinInfo returns the connection details given to joining machines.
func (c Config) joinInfo() inventory.Joining {
	return inventory.Joining{
		Mesh: c.Mesh, Controller: c.Address, Fingerprint: pki.ChainFingerprint(c.Certificate),
		Broker: c.brokerAddress(), BrokerFingerprints: strings.Join(c.Broker.Fingerprints, " "), BrokerCA: c.Broker.CA,
		DeclarationKey: c.DeclarationKey.Public().(ed25519.PublicKey), Epoch: c.Epoch, Certificate: c.Certificate,
	}
}

func modulesAllowedToPushImages() []string { return []string{"builder"} }

// secretsKey derives the key that encrypts the controller's stored secrets. All controllers of a mesh derive
// the same key, including after a restore.
func (c Config) secretsKey() []byte {
	key, _ := hkdf.Key(sha256.New, c.DeclarationKey.Seed(), nil, "mesh-kept-secrets/1", 32) // cannot fail for a 32-byte key
	return key
}

func (c Config) newSecretStore() *secrets.Secrets {
	public, _ := c.RegistryKey.Public().(ed25519.PublicKey)
	return secrets.New(secrets.Config{
		Broker: c.ownBroker(), DeployedConfigs: releases.DeployedConfigs, DeployedManifests: releases.DeployedManifests,
		Mesh: c.Mesh, Key: c.secretsKey(), Pushes: modulesAllowedToPushImages(), TokenKey: pki.KeyFingerprint(public),
		Token: func(subject string, push bool) string { return registries.Token(c.RegistryKey, subject, push) },
	})
}

func (c Config) toolchainVersions() map[string]string {
	if len(c.Toolchains) > 0 {
		return c.Toolchains
	}
	return map[string]string{"go": runtime.Version()}
}

func (s Scheduler) pluginsAsExtensionParts() []extension.Part {
	parts := make([]extension.Part, len(s.Plugins))
	for i, plugin := range s.Plugins {
		parts[i] = extension.Scheduler(plugin)
	}
	return parts
}
