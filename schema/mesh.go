package schema

import (
	"bytes"
	"cmp"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Mesh is a mesh.json: the operator-managed configuration of a whole mesh, without derived state. A nil list
// leaves that part of the configuration unchanged, whereas an empty list specifies that it has no entries.
type Mesh struct {
	Schema       int              `json:"schema"`
	Repositories []MeshRepository `json:"repositories,omitzero"`
	Nodes        []MeshNode       `json:"nodes,omitzero"`
	Assignments  []MeshAssignment `json:"assignments,omitzero"`
	Placements   []MeshPlacement  `json:"placements,omitzero"`
	Suspended    []string         `json:"suspended,omitzero"` // modules that `mesh build --behind` skips

	Environments  []MeshEnvironment `json:"environments,omitzero"`
	Pools         []MeshPool        `json:"pools,omitzero"`
	Quotas        []MeshQuota       `json:"quotas,omitzero"`
	Shares        []MeshShare       `json:"shares,omitzero"`
	SharedHosts   []MeshSharedHost  `json:"shared-hosts,omitzero"`
	DefaultDomain string            `json:"default-domain,omitempty"`
	Domains       []MeshDomain      `json:"domains,omitzero"`
	Stopped       []string          `json:"stopped,omitzero"` // modules that stay assigned but run nothing
	Counts        []MeshCount       `json:"counts,omitzero"`
	ACME          *MeshACME         `json:"acme,omitzero"`

	Config    []MeshConfig   `json:"config,omitzero"`
	EnvFiles  []MeshEnvFile  `json:"env-files,omitzero"` // how the encrypted env files are read
	Secrets   []MeshSecret   `json:"secrets,omitzero"`
	Passwords []MeshPassword `json:"passwords,omitzero"`
	Paths     []MeshPath     `json:"paths,omitzero"`
	Grants    []MeshGrant    `json:"grants,omitzero"`
	Trust     []MeshTrust    `json:"trust,omitzero"`
	Mirrors   []MeshMirror   `json:"mirrors,omitzero"`
	Webhooks  []MeshWebhook  `json:"webhooks,omitzero"`
	Roles     []MeshRole     `json:"roles,omitzero"`
	Operators []MeshOperator `json:"operators,omitzero"`
	Groups    []MeshGroup    `json:"groups,omitzero"`
	SSHAccess []string       `json:"ssh-access,omitzero"` // nodes
	Backup    *MeshBackup    `json:"backup,omitzero"`

	AllowedAddresses []MeshAddressList `json:"allowed-addresses,omitzero"`
	ForwardAuth      []MeshForwardAuth `json:"forward-auth,omitzero"`
}

// MeshRepository is a watched repository. It never includes credentials.
type MeshRepository struct {
	URL       string `json:"url"`
	Ref       string `json:"ref,omitempty"`  // "" follows the remote's HEAD
	Auto      string `json:"auto,omitempty"` // the policy for new commits: build, deploy or off
	Suspended bool   `json:"suspended,omitzero"`
}

// MeshNode is a machine that has joined, with its labels.
type MeshNode struct {
	Name   string            `json:"name"`
	Labels map[string]string `json:"labels,omitempty"`
}

// MeshAssignment assigns a module to a node.
//
// Bindings maps each service that the module requires to a provider, written "module@node". The At field is
// the digest of the module manifest to run; empty means always the newest.
type MeshAssignment struct {
	Module   string            `json:"module"`
	Node     string            `json:"node"`
	Settings map[string]string `json:"settings,omitempty"`
	Bindings map[string]string `json:"bindings,omitempty"`
	At       string            `json:"at,omitempty"`
}

// MeshPlacement asks the scheduler to choose nodes for a module's replicas. If it omits a requirement such as
// CPUs or memory, the value is derived from the module's definition.
type MeshPlacement struct {
	Module       string            `json:"module"`
	Pool         string            `json:"pool,omitempty"` // empty means [DefaultPool]
	Tenant       string            `json:"tenant,omitempty"`
	Project      string            `json:"project,omitempty"`
	Replicas     int               `json:"replicas"`
	Spread       string            `json:"spread,omitempty"`  // node label to spread replicas over
	Where        map[string]string `json:"where,omitempty"`   // required node labels
	Exclude      []string          `json:"exclude,omitempty"` // names of nodes that must not be chosen
	Capabilities []string          `json:"capabilities,omitempty"`
	CPUs         float64           `json:"cpus,omitzero"`
	Memory       int64             `json:"memory,omitzero"` // bytes
	Disk         int64             `json:"disk,omitzero"`   // bytes
	Devices      []MeshDevice      `json:"devices,omitempty"`
	WholeNode    bool              `json:"whole-node,omitzero"`
	Priority     int               `json:"priority,omitzero"`
	Spot         bool              `json:"spot,omitzero"`
	From         time.Time         `json:"from,omitzero"`
	To           time.Time         `json:"to,omitzero"`
	Settings     map[string]string `json:"settings,omitempty"`
	Bindings     map[string]string `json:"bindings,omitempty"`
	At           string            `json:"at,omitempty"` // manifest digest to pin the module to; empty follows the newest
	Heal         bool              `json:"heal,omitzero"`
	// Overrides is keyed by node. If it is nil, replicas may keep their differences; an empty map removes them.
	Overrides map[string]MeshOverride `json:"overrides,omitzero"`
}

// MeshDevice is a placement's request for devices of one class, such as GPUs.
type MeshDevice struct {
	Class   string            `json:"class"`
	Count   int               `json:"count"`
	Where   map[string]string `json:"where,omitempty"`  // required device attributes
	Linked  string            `json:"linked,omitempty"` // link type required between all the devices, such as nvlink
	Sharing string            `json:"sharing,omitempty"`
}

// DefaultPool is the pool used by placements that do not specify one.
const DefaultPool = "default"

// Name returns the placement's unique name. A module has at most one placement per pool.
func (p MeshPlacement) Name() string {
	if p.Pool == "" || p.Pool == DefaultPool {
		return p.Module
	}
	return p.Module + " in " + p.Pool
}

// Text formats the document for storage in git: sorted, with one entry per line, so that changing an entry
// produces a one-line diff.
func (m Mesh) Text() ([]byte, error) {
	out := &bytes.Buffer{}
	fmt.Fprintf(out, "{\n  \"schema\": %d", m.Schema)
	err := cmp.Or(
		writeSortedList(out, "repositories", m.Repositories, func(a, b MeshRepository) int { return strings.Compare(a.URL, b.URL) }),
		writeSortedList(out, "environments", m.Environments, func(a, b MeshEnvironment) int {
			return cmp.Or(strings.Compare(a.URL, b.URL), strings.Compare(a.Name, b.Name))
		}),
		writeSortedList(out, "nodes", m.Nodes, func(a, b MeshNode) int { return strings.Compare(a.Name, b.Name) }),
		writeSortedList(out, "pools", m.Pools, func(a, b MeshPool) int { return strings.Compare(a.Name, b.Name) }),
		writeSortedList(out, "quotas", m.Quotas, func(a, b MeshQuota) int { return strings.Compare(a.Tenant, b.Tenant) }),
		writeSortedList(out, "assignments", m.Assignments, func(a, b MeshAssignment) int {
			return cmp.Or(strings.Compare(a.Node, b.Node), strings.Compare(a.Module, b.Module))
		}),
		writeSortedList(out, "placements", m.Placements, func(a, b MeshPlacement) int { return strings.Compare(a.Name(), b.Name()) }),
		writeSortedList(out, "suspended", m.Suspended, strings.Compare),
		writeSortedList(out, "stopped", m.Stopped, strings.Compare),
		writeSortedList(out, "counts", m.Counts, func(a, b MeshCount) int {
			return cmp.Or(strings.Compare(a.Module, b.Module), strings.Compare(a.Container, b.Container))
		}),
		writeSortedList(out, "shares", m.Shares, func(a, b MeshShare) int {
			return cmp.Or(strings.Compare(a.Module, b.Module), strings.Compare(a.Provision, b.Provision))
		}),
		writeSortedList(out, "shared-hosts", m.SharedHosts, func(a, b MeshSharedHost) int { return strings.Compare(a.Host, b.Host) }),
		writeSortedList(out, "domains", m.Domains, func(a, b MeshDomain) int { return strings.Compare(a.Host, b.Host) }),
		writeSortedList(out, "config", m.Config, compareIDs),
		writeSortedList(out, "env-files", m.EnvFiles, compareIDs),
		writeSortedList(out, "secrets", m.Secrets, compareIDs),
		writeSortedList(out, "passwords", m.Passwords, compareIDs),
		writeSortedList(out, "allowed-addresses", m.AllowedAddresses, compareIDs),
		writeSortedList(out, "forward-auth", m.ForwardAuth, compareIDs),
		writeSortedList(out, "paths", m.Paths, compareIDs),
		writeSortedList(out, "grants", m.Grants, compareIDs),
		writeSortedList(out, "trust", m.Trust, compareIDs),
		writeSortedList(out, "mirrors", m.Mirrors, compareIDs),
		writeSortedList(out, "webhooks", m.Webhooks, compareIDs),
		writeSortedList(out, "roles", m.Roles, compareIDs),
		writeSortedList(out, "operators", m.Operators, compareIDs),
		writeSortedList(out, "groups", m.Groups, compareIDs),
		writeSortedList(out, "ssh-access", m.SSHAccess, strings.Compare),
	)
	if err != nil {
		return nil, err
	}
	if m.DefaultDomain != "" {
		fmt.Fprintf(out, ",\n  \"default-domain\": %q", m.DefaultDomain)
	}
	err = cmp.Or(writeObject(out, "acme", m.ACME), writeObject(out, "backup", m.Backup))
	out.WriteString("\n}\n")
	return out.Bytes(), err
}

// writeObject writes entry on one line, unless it is nil.
func writeObject[E any](out *bytes.Buffer, name string, entry *E) error {
	if entry == nil {
		return nil
	}
	text, err := encodeMeshEntry(entry)
	if err != nil {
		return err
	}
	fmt.Fprintf(out, ",\n  %q: %s", name, text)
	return nil
}

func encodeMeshEntry(entry any) ([]byte, error) {
	return json.Marshal(entry, json.Deterministic(true), jsontext.SpaceAfterColon(true), jsontext.SpaceAfterComma(true))
}

// writeSortedList writes list with one entry per line. It omits a nil list.
func writeSortedList[E any](out *bytes.Buffer, name string, list []E, order func(a, b E) int) error {
	if list == nil {
		return nil
	}
	fmt.Fprintf(out, ",\n  %q: [", name)
	for i, entry := range slices.SortedFunc(slices.Values(list), order) {
		text, err := encodeMeshEntry(entry)
		if err != nil {
			return fmt.Errorf("encode the %s list in mesh.json: %w", name, err)
		}
		if i > 0 {
			out.WriteByte(',')
		}
		out.WriteString("\n    ")
		out.Write(text)
	}
	if len(list) > 0 {
		out.WriteString("\n  ")
	}
	out.WriteByte(']')
	return nil
}

func (c *checker) checkMeshFile(m *Mesh) {
	checkUnique := c.newUniquenessCheck()
	for i, r := range m.Repositories {
		if at := (jsonPath{"repositories", i, "url"}); c.checkNoCredential(at, r.URL) {
			checkUnique(at, r.URL)
		}
	}
	for i, e := range m.Environments {
		if c.checkNoCredential(jsonPath{"environments", i, "url"}, e.URL) {
			checkUnique(jsonPath{"environments", i}, e.Name+" of "+e.URL)
		}
	}
	for i, n := range m.Nodes {
		checkUnique(jsonPath{"nodes", i, "name"}, n.Name)
	}
	for i, a := range m.Assignments {
		checkUnique(jsonPath{"assignments", i}, a.Module+"@"+a.Node)
	}
	for i, p := range m.Placements {
		checkUnique(jsonPath{"placements", i}, p.Name())
	}
	for i, module := range m.Suspended {
		checkUnique(jsonPath{"suspended", i}, module)
	}
	for i, module := range m.Stopped {
		checkUnique(jsonPath{"stopped", i}, module)
	}
	for i, count := range m.Counts {
		checkUnique(jsonPath{"counts", i}, count.Module+"/"+count.Container)
	}
	c.checkPoolsAndQuotas(m)
	c.checkSharing(m)
	c.checkDomains(m)
	c.checkManagedLists(m)
	c.checkSecretSources(m)
	c.checkBackupPolicy(m.Backup)
}

func (c *checker) checkPoolsAndQuotas(m *Mesh) {
	checkUnique := c.newUniquenessCheck()
	for i, p := range m.Pools {
		checkUnique(jsonPath{"pools", i, "name"}, p.Name)
	}
	for i, q := range m.Quotas {
		checkUnique(jsonPath{"quotas", i}, q.Tenant)
		if len(q.Limits) == 0 {
			c.addError(jsonPath{"quotas", i, "limits"}, "is empty; to remove the quota, delete its entry and apply with --prune")
		}
	}
}

func (c *checker) checkDomains(m *Mesh) {
	if err := CheckHostName(m.DefaultDomain); err != nil && m.DefaultDomain != "" {
		c.addError(jsonPath{"default-domain"}, "%s", err)
	}
	checkUnique := c.newUniquenessCheck()
	for i, d := range m.Domains {
		checkUnique(jsonPath{"domains", i, "host"}, d.Host)
		if err := CheckHostName(d.Host); err != nil {
			c.addError(jsonPath{"domains", i, "host"}, "%s", err)
		}
		if err := checkRedirect(d.Redirect); err != nil {
			c.addError(jsonPath{"domains", i, "redirect"}, "%s", err)
		}
	}
}

func (c *checker) checkSharing(m *Mesh) {
	checkUnique := c.newUniquenessCheck()
	for i, s := range m.Shares {
		checkUnique(jsonPath{"shares", i}, s.Module+" "+s.Provision)
		if s.Owner == s.Module {
			c.addError(jsonPath{"shares", i, "owner"}, "must be another module")
		}
	}
	for i, h := range m.SharedHosts {
		checkUnique(jsonPath{"shared-hosts", i, "host"}, h.Host)
		if err := CheckHostName(h.Host); err != nil {
			c.addError(jsonPath{"shared-hosts", i, "host"}, "%s", err)
		}
		if len(h.Modules) == 0 {
			c.addError(jsonPath{"shared-hosts", i, "modules"}, "is empty; to end the sharing, delete its entry and apply with --prune")
		}
	}
}

// checkNoCredential reports whether a repository URL is free of credentials. The error omits the URL, to avoid
// leaking them.
func (c *checker) checkNoCredential(at jsonPath, url string) bool {
	scheme, rest, _ := strings.Cut(url, "://")
	user, _, hasUser := strings.Cut(strings.SplitN(rest, "/", 2)[0], "@")
	if hasUser && (strings.HasPrefix(scheme, "http") || strings.Contains(user, ":")) {
		c.addError(at, "contains a credential; remove it and set it with mesh repo credential")
		return false
	}
	return true
}

// newUniquenessCheck returns a function that records an error if a name appears twice in the same list.
func (c *checker) newUniquenessCheck() func(at jsonPath, name string) {
	first := map[[2]string]int{}
	return func(at jsonPath, name string) {
		key := [2]string{at[0].(string), name}
		if before, ok := first[key]; ok {
			c.addError(at, "%s duplicates %s", quote(name), jsonPath{at[0], before}.format())
			return
		}
		first[key] = at[1].(int)
	}
}
