package relay

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/network/failover"
)

// Settings holds the builder's settings that determine a [Policy].
type Settings struct {
	Allow, Deny string   // the settings network-allow and network-deny
	GoProxy     string   // value of GOPROXY
	Mirrors     []string // URLs of further servers to allow
	NodesFile   string   // lists the addresses of the mesh's nodes; it may be missing
	Credentials []string // credential files, whose servers are refused
}

// Policy parses the settings. The proxy in the environment is always allowed.
func (s Settings) Policy() (Policy, error) {
	allow, err := ParseRules(s.Allow)
	if err != nil {
		return Policy{}, fmt.Errorf("parse network-allow rules: %w", err)
	}
	deny, err := ParseRules(s.Deny)
	if err != nil {
		return Policy{}, fmt.Errorf("parse network-deny rules: %w", err)
	}
	proxy := func(name string) string { return cmp.Or(os.Getenv(name), os.Getenv(strings.ToLower(name))) } // as in net/http
	mirrors := append([]string{proxy("HTTP_PROXY"), proxy("HTTPS_PROXY")}, s.Mirrors...)
	return Policy{
		Allow: slices.Concat(allow, MirrorRules(strings.Join(mirrors, ",")), GoProxyRules(s.GoProxy)),
		Deny: func() ([]Rule, error) {
			machines, err := s.readMeshAddressRules()
			return append(machines, deny...), err
		},
	}, nil
}

// readMeshAddressRules returns one network rule per machine address in the mesh. It reads the addresses from
// s.NodesFile, which the builder updates before each build. It also reads the server addresses in the
// credential files, because older controllers send the builder no node addresses.
func (s Settings) readMeshAddressRules() ([]Rule, error) {
	nodes, err := os.ReadFile(s.NodesFile)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	hosts := strings.Fields(string(nodes))
	for _, file := range s.Credentials {
		servers, err := readCredentialHostnames(file)
		if err != nil {
			return nil, err
		}
		hosts = append(hosts, servers...)
	}
	return ParseRules(strings.Join(hosts, ","))
}

// readCredentialHostnames returns the hostname of each server in a credential file. Its errors never include the
// file's content.
func readCredentialHostnames(file string) ([]string, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	var credential struct{ URL, Addresses string }
	if json.Unmarshal(text, &credential) == nil {
		if u, err := url.Parse(credential.URL); err == nil {
			hosts := []string{u.Hostname()}
			for address := range strings.FieldsSeq(credential.Addresses) {
				hosts = append(hosts, failover.Host(address))
			}
			return hosts, nil
		}
	}
	return nil, fmt.Errorf("invalid credential file %s: expected JSON with a valid url field", file)
}
