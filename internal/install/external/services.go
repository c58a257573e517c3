// Package external describes the servers that a mesh uses but does not run: a PostgreSQL cluster, a RabbitMQ
// cluster, an S3 bucket, and a git repository for Mesh's own source.
package external

import (
	"encoding/json"
	"fmt"
	"net/url"
	"strings"

	"github.com/mesh-control/mesh/schema"
)

// File stores an installation's [Services], relative to its directory. It is among the keys, so the
// controllers have a copy and backups include it.
const File = "genesis/keys/external.json"

// Services holds the address and login of each external server. A credential is zero if Mesh runs that server.
type Services struct {
	Database    schema.Credential `json:"database,omitzero"`
	Broker      schema.Credential `json:"broker,omitzero"`      // has no login; see [Services.BrokerAccount]
	BrokerAdmin schema.Credential `json:"brokerAdmin,omitzero"` // the broker's management API
	S3          schema.Credential `json:"s3,omitzero"`
	Source      schema.Credential `json:"source,omitzero"`
}

// Decode parses the content of [File]. Empty content means that no server is external.
func Decode(text []byte) (s Services, err error) {
	if len(text) == 0 {
		return s, nil
	}
	if err := json.Unmarshal(text, &s); err != nil {
		return s, fmt.Errorf("parse %s: %w", File, err)
	}
	return s, nil
}

// HasDatabase reports whether PostgreSQL is external.
func (s Services) HasDatabase() bool { return s.Database.URL != "" }

// HasBroker reports whether RabbitMQ is external.
func (s Services) HasBroker() bool { return s.Broker.URL != "" }

// HasS3 reports whether the registry stores its content in S3.
func (s Services) HasS3() bool { return s.S3.URL != "" }

// HasSource reports whether Mesh's own source is on an external git host.
func (s Services) HasSource() bool { return s.Source.URL != "" }

// Missing returns the flags of the servers that are not external.
func (s Services) Missing() (flags []string) {
	for _, server := range s.list() {
		if server.credential.URL == "" {
			flags = append(flags, server.flag)
		}
	}
	return flags
}

// Added returns the flags of the servers that are external in s but not in before.
func (s Services) Added(before Services) (flags []string) {
	old := before.list()
	for i, server := range s.list() {
		if server.credential.URL != "" && old[i].credential.URL == "" {
			flags = append(flags, server.flag)
		}
	}
	return flags
}

// Describe returns the name and address of each external server, without passwords.
func (s Services) Describe() (rows [][2]string) {
	for _, server := range s.list() {
		if server.credential.URL != "" {
			rows = append(rows, [2]string{server.name, Address(server.credential)})
		}
	}
	return rows
}

type namedServer struct {
	name, flag string
	credential schema.Credential
}

func (s Services) list() []namedServer {
	return []namedServer{
		{"database", "--database", s.Database}, {"broker", "--broker", s.Broker},
		{"storage", "--s3", s.S3}, {"source", "--source-repository", s.Source},
	}
}

// Address returns a credential's URL with all its hosts, and without the login and parameters.
func Address(c schema.Credential) string {
	u, _, err := splitHosts(c.URL)
	if err != nil {
		return "an invalid URL"
	}
	return u.Scheme + "://" + strings.Join(Hosts(c), ",") + strings.TrimSuffix(u.Path, "/")
}

// Hosts returns every address in a credential.
func Hosts(c schema.Credential) []string {
	_, hosts, _ := splitHosts(c.URL)
	return append(hosts, strings.Fields(c.Addresses)...)
}

// BrokerAccount returns the credential with which an account connects to the external broker.
func (s Services) BrokerAccount(name, password string) schema.Credential {
	c := s.Broker
	c.URL = strings.Replace(c.URL, "://", "://"+url.UserPassword(name, password).String()+"@", 1)
	return c
}

// RegistrySecret names the registry module's secret that holds [Services.S3].
const RegistrySecret = "s3"

// RegistrySettings returns the settings that make the registry module use [RegistrySecret].
func RegistrySettings() map[string]string {
	return map[string]string{"storage": "s3-credential=/etc/mesh/registry/secrets/s3.json"}
}
