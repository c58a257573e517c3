package external

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/mesh-control/mesh/internal/input"
	"github.com/mesh-control/mesh/schema"
)

// Options selects external servers. Passwords are read from files, because other users can read a command's
// arguments. A CA is the path of a PEM file, or "system" for the public CAs.
type Options struct {
	Database             string // postgres://USER@HOST:PORT,HOST:PORT/DATABASE
	DatabasePasswordFile string
	DatabaseCA           string // if empty, the URL's sslmode applies

	Broker             string // amqps://ADMINISTRATOR@HOST:PORT,HOST:PORT
	BrokerManagement   string // http(s)://HOST:PORT,HOST:PORT; default is HTTPS on port 15671 of the broker's hosts
	BrokerPasswordFile string
	BrokerCA           string // default "system"

	S3                string // http(s)://HOST/BUCKET[/PREFIX]
	S3Region          string
	S3CredentialsFile string // sets AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, one on each line
	S3CA              string

	SourceRepository string // http(s)://[USER@]HOST/PATH
	SourceTokenFile  string
}

// Apply reads the options' files, and returns s with each server that the options name replaced.
func (o Options) Apply(s Services) (Services, error) {
	var problems []error
	read := func(flag, address, details string, parse func() error) {
		if address == "" && details != "" {
			problems = append(problems, fmt.Errorf("%s is missing, but one of its related flags is set", flag))
		} else if address != "" {
			if err := parse(); err != nil {
				problems = append(problems, fmt.Errorf("%s: %w", flag, err))
			}
		}
	}
	read("--database", o.Database, o.DatabasePasswordFile+o.DatabaseCA, func() (err error) {
		s.Database, err = o.database()
		return err
	})
	read("--broker", o.Broker, o.BrokerManagement+o.BrokerPasswordFile+o.BrokerCA, func() (err error) {
		s.Broker, s.BrokerAdmin, err = o.broker()
		return err
	})
	read("--s3", o.S3, o.S3Region+o.S3CredentialsFile+o.S3CA, func() (err error) {
		s.S3, err = o.s3()
		return err
	})
	read("--source-repository", o.SourceRepository, o.SourceTokenFile, func() (err error) {
		s.Source, err = o.source()
		return err
	})
	return s, errors.Join(problems...)
}

func (o Options) database() (c schema.Credential, err error) {
	const form = "postgres://USER@HOST:PORT[,HOST:PORT]/DATABASE"
	u, hosts, err := parseURL(o.Database, form, "5432", "postgres", "postgresql")
	if err != nil {
		return c, err
	}
	if u.User.Username() == "" || len(u.Path) < 2 {
		return c, errors.New("the URL needs a user and a database: " + form)
	}
	for _, name := range []string{"password", "passfile", "service", "sslrootcert", "sslcert", "sslkey", "sslpassword"} {
		if u.Query().Has(name) {
			return c, fmt.Errorf("the parameter %s is not supported: use --database-password-file and --database-ca", name)
		}
	}
	if o.DatabaseCA != "" && u.Query().Has("sslmode") && u.Query().Get("sslmode") != "verify-full" {
		return c, errors.New("--database-ca implies sslmode=verify-full: remove sslmode from the URL")
	}
	password, err := readPassword("--database-password-file", o.DatabasePasswordFile)
	if err != nil {
		return c, err
	}
	u.User, u.Host = url.UserPassword(u.User.Username(), password), strings.Join(hosts, ",")
	c.URL = u.String()
	c.CA, err = readCA(o.DatabaseCA)
	return c, err
}

func (o Options) broker() (amqp, admin schema.Credential, err error) {
	const form = "amqps://ADMINISTRATOR@HOST:PORT[,HOST:PORT]"
	u, hosts, err := parseURL(o.Broker, form, "5671", "amqps")
	if err != nil {
		return amqp, admin, err
	}
	if u.User.Username() == "" {
		return amqp, admin, errors.New("the URL needs a user with the administrator tag: " + form)
	}
	if len(u.Path) > 1 {
		return amqp, admin, errors.New("only the virtual host / is supported: remove the URL's path")
	}
	amqp = schema.Credential{URL: "amqps://" + hosts[0] + "/", Addresses: strings.Join(hosts[1:], " ")}
	if amqp.CA, err = readCA(cmp.Or(o.BrokerCA, schema.SystemCA)); err != nil {
		return amqp, admin, err
	}
	if admin, err = o.brokerManagement(hosts); err != nil {
		return amqp, admin, fmt.Errorf("--broker-management: %w", err)
	}
	admin.User, admin.CA = u.User.Username(), amqp.CA
	admin.Password, err = readPassword("--broker-password-file", o.BrokerPasswordFile)
	return amqp, admin, err
}

// brokerManagement returns the addresses of the management API, by default on the broker's hosts.
func (o Options) brokerManagement(brokers []string) (schema.Credential, error) {
	address := o.BrokerManagement
	if address == "" {
		var hosts []string
		for _, broker := range brokers {
			host, _, _ := net.SplitHostPort(broker)
			hosts = append(hosts, net.JoinHostPort(host, "15671"))
		}
		address = "https://" + strings.Join(hosts, ",")
	}
	port := "15671"
	if strings.HasPrefix(address, "http://") {
		port = "15672"
	}
	u, hosts, err := parseURL(address, "https://HOST:PORT[,HOST:PORT]", port, "https", "http")
	if err != nil {
		return schema.Credential{}, err
	}
	return schema.Credential{URL: u.Scheme + "://" + hosts[0] + strings.TrimSuffix(u.Path, "/"), Addresses: strings.Join(hosts[1:], " ")}, nil
}

func (o Options) s3() (c schema.Credential, err error) {
	const form = "https://HOST/BUCKET[/PREFIX]"
	u, hosts, err := parseURL(o.S3, form, "443", "https", "http")
	if err != nil {
		return c, err
	}
	if len(hosts) > 1 || u.User != nil || len(u.Path) < 2 {
		return c, errors.New("the URL needs one host and a bucket, and no user: " + form)
	}
	if o.S3Region != "" {
		u.RawQuery = url.Values{"region": {o.S3Region}}.Encode()
	}
	text, err := readSecret("--s3-credentials-file", o.S3CredentialsFile)
	if err != nil {
		return c, err
	}
	c.URL = u.String()
	if c.User, c.Password, err = ParseS3Credentials(text); err != nil {
		return c, fmt.Errorf("%s: %w", o.S3CredentialsFile, err)
	}
	if o.S3CA != schema.SystemCA { // the registry trusts the public CAs anyway
		c.CA, err = readCA(o.S3CA)
	}
	return c, err
}

// ParseS3Credentials returns the first access key and secret key in an environment file or an AWS credentials file.
// It refuses temporary keys, because Mesh stores a key and cannot refresh it.
func ParseS3Credentials(text string) (accessKey, secretKey string, err error) {
	for profile := range strings.SplitSeq(text, "\n[") {
		accessKey, secretKey = lookUpVariable(profile, "AWS_ACCESS_KEY_ID"), lookUpVariable(profile, "AWS_SECRET_ACCESS_KEY")
		if accessKey == "" {
			continue
		}
		if lookUpVariable(profile, "AWS_SESSION_TOKEN") != "" {
			return "", "", errors.New("a key with AWS_SESSION_TOKEN is temporary, and Mesh cannot refresh it: use the access key of an IAM user")
		}
		if secretKey == "" {
			break
		}
		return accessKey, secretKey, nil
	}
	return "", "", errors.New("the file must have the lines AWS_ACCESS_KEY_ID=KEY and AWS_SECRET_ACCESS_KEY=SECRET")
}

func lookUpVariable(text, name string) string {
	for line := range strings.Lines(text) {
		key, value, _ := strings.Cut(strings.TrimPrefix(line, "export "), "=")
		if strings.EqualFold(strings.TrimSpace(key), name) {
			return strings.Trim(strings.TrimSpace(value), `"'`)
		}
	}
	return ""
}

func (o Options) source() (c schema.Credential, err error) {
	const form = "https://[USER@]HOST/PATH"
	u, hosts, err := parseURL(o.SourceRepository, form, "443", "https", "http")
	if err != nil {
		return c, err
	}
	if len(hosts) > 1 || len(u.Path) < 2 {
		return c, errors.New("the URL needs one host and a path: " + form)
	}
	c.User, u.User = u.User.Username(), nil
	c.URL = u.String()
	if o.SourceTokenFile != "" {
		c.Password, err = readPassword("--source-token-file", o.SourceTokenFile)
	}
	return c, err
}

// parseURL parses a URL with comma-separated hosts, and returns each as host:port. Its errors do not quote
// the URL, which may contain a password.
func parseURL(text, form, defaultPort string, schemes ...string) (*url.URL, []string, error) {
	u, hosts, err := splitHosts(text)
	if err != nil || !slices.Contains(schemes, u.Scheme) {
		return nil, nil, errors.New("expected a URL of the form " + form)
	}
	if _, set := u.User.Password(); set {
		return nil, nil, errors.New("the URL contains a password, which other users can see: pass it in a file")
	}
	for i, host := range hosts {
		h, err := url.Parse("//" + host)
		if err != nil || !isHostName(h.Hostname()) || strings.ContainsAny(host, " %") {
			return nil, nil, fmt.Errorf("host %d is invalid: expected a URL of the form %s", i+1, form)
		}
		port := cmp.Or(h.Port(), defaultPort)
		if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
			return nil, nil, fmt.Errorf("the port of host %d must be between 1 and 65535", i+1)
		}
		hosts[i] = net.JoinHostPort(h.Hostname(), port)
	}
	return u, hosts, nil
}

// isHostName rejects what net/url lets through: an empty name, and a colon outside an IPv6 address.
func isHostName(name string) bool {
	return name != "" && (!strings.Contains(name, ":") || net.ParseIP(name) != nil)
}

// splitHosts separates a URL's comma-separated hosts, which net/url rejects. The returned URL has the first.
func splitHosts(text string) (*url.URL, []string, error) {
	scheme, rest, _ := strings.Cut(text, "://")
	end := strings.IndexAny(rest+"/", "/?#")
	start := strings.LastIndex(rest[:end], "@") + 1
	hosts := strings.Split(rest[start:end], ",")
	u, err := url.Parse(scheme + "://" + rest[:start] + hosts[0] + rest[end:])
	return u, hosts, err
}

func readPassword(flag, path string) (string, error) {
	text, err := readSecret(flag, path)
	if text = strings.TrimRight(text, "\r\n"); err == nil && (text == "" || strings.ContainsAny(text, "\r\n\x00")) {
		return "", fmt.Errorf("%s %s must contain one line of text", flag, path)
	}
	return text, err
}

func readSecret(flag, path string) (string, error) {
	if path == "" {
		return "", errors.New(flag + " is missing")
	}
	return readSmallFile(path)
}

// readCA returns the content of a PEM file, or an empty path or [schema.SystemCA] unchanged.
func readCA(path string) (string, error) {
	if path == "" || path == schema.SystemCA {
		return path, nil
	}
	text, err := readSmallFile(path)
	switch {
	case err != nil:
		return "", err
	case strings.Contains(text, "PRIVATE KEY"):
		return "", fmt.Errorf("%s contains a private key, and would be sent to nodes: pass only the CA's certificate", path)
	case !x509.NewCertPool().AppendCertsFromPEM([]byte(text)):
		return "", fmt.Errorf("%s contains no PEM certificate", path)
	}
	return text, nil
}

// maxFileSize leaves room for a credential's other fields in a sealed secret.
const maxFileSize = 32 << 10

func readSmallFile(path string) (string, error) {
	text, err := input.ReadFile(path, maxFileSize)
	return string(text), err
}
