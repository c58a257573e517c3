package bus

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/network/failover"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/schema"
)

// Admin is a client for the broker's management API. It requires an administrator account.
type Admin struct {
	URL      string // http(s)://host:port
	User     string
	Password string
	// Fingerprints lists the accepted TLS certificate fingerprints. Leave it empty for plain HTTP on
	// loopback.
	Fingerprints []string
	CA           string       // also accept certificates from these CAs: PEM, or [schema.SystemCA]
	Addresses    string       // host:port of the cluster's other nodes, separated by spaces
	Client       *http.Client // nil uses a client with a 30-second timeout
}

// NewAdmin returns a management API client for the URL, login and certificate fingerprints in c.
func NewAdmin(c schema.Credential) Admin {
	return Admin{URL: c.URL, User: c.User, Password: c.Password, Fingerprints: strings.Fields(c.Fingerprint), CA: c.CA, Addresses: c.Addresses}
}

// Credential returns the client's address and login in the form that [NewAdmin] accepts.
func (a Admin) Credential() schema.Credential {
	return schema.Credential{
		URL: a.URL, User: a.User, Password: a.Password, Fingerprint: strings.Join(a.Fingerprints, " "), CA: a.CA, Addresses: a.Addresses,
	}
}

// errUserExists means that creating a user lost a race with another request.
var errUserExists = errors.New("management API: user already exists")

// vhost is the URL-encoded default virtual host, the only one that Mesh uses.
const vhost = "%2F"

// PutAccount creates or updates an account. Open connections keep their old permissions; to revoke
// permissions, call DeleteAccount first.
//
// It creates the user, then the topic permissions, then the resource permissions, so the account never has
// more access than intended. The password is sent as a salted hash.
func (a Admin) PutAccount(ctx context.Context, account Account) error {
	if err := a.putUser(ctx, account); err != nil {
		return fmt.Errorf("create broker account %s: %w", account.Name, err)
	}
	user := url.PathEscape(account.Name)
	type object = map[string]string
	type request struct {
		path string
		body object
	}
	var requests []request
	for _, t := range account.Topics {
		requests = append(requests, request{"/api/topic-permissions/" + vhost + "/" + user, object{
			"exchange": t.Exchange, "write": t.Write, "read": t.Read,
		}})
	}
	requests = append(requests, request{"/api/permissions/" + vhost + "/" + user, object{
		"configure": account.Configure, "write": account.Write, "read": account.Read,
	}})
	for _, r := range requests {
		if err := a.doRequest(ctx, http.MethodPut, r.path, r.body, nil); err != nil {
			return fmt.Errorf("create broker account %s: %w", account.Name, err)
		}
	}
	return nil
}

// SetOwnPassword replaces the administrator's password. Its permissions stay.
func (a Admin) SetOwnPassword(ctx context.Context, password string) error {
	if err := a.putUser(ctx, Account{Name: a.User, Password: password, Tags: "administrator"}); err != nil {
		return fmt.Errorf("replace the password of broker account %s: %w", a.User, err)
	}
	return nil
}

func (a Admin) putUser(ctx context.Context, account Account) (err error) {
	hash := account.PasswordHash
	if hash == "" {
		if hash, err = HashPassword(account.Password); err != nil {
			return err
		}
	}
	path := "/api/users/" + url.PathEscape(account.Name)
	body := map[string]string{"password_hash": hash, "hashing_algorithm": "rabbit_password_hashing_sha256", "tags": account.Tags}
	err = a.doRequest(ctx, http.MethodPut, path, body, nil)
	if errors.Is(err, errUserExists) { // another request created the user first; repeat the PUT to update that user
		return a.doRequest(ctx, http.MethodPut, path, body, nil)
	}
	return err
}

// DeleteAccount deletes an account, which closes its connections. A missing account is not an error.
//
// RabbitMQ records a connection in the background after opening it, and closes only the recorded ones. A connection
// that opens at the same moment can therefore stay open.
func (a Admin) DeleteAccount(ctx context.Context, name string) error {
	err := a.doRequest(ctx, http.MethodDelete, "/api/users/"+url.PathEscape(name), nil, nil)
	if err != nil && !errors.Is(err, ErrNotFound) {
		return fmt.Errorf("delete broker account %s: %w", name, err)
	}
	return nil
}

// EnsurePermissions gives an existing account the permissions on queues and exchanges that account specifies. Its password
// and connections are not affected.
func (a Admin) EnsurePermissions(ctx context.Context, account Account) error {
	type permissions struct {
		Configure string `json:"configure"`
		Write     string `json:"write"`
		Read      string `json:"read"`
	}
	path, want := "/api/permissions/"+vhost+"/"+url.PathEscape(account.Name), permissions{account.Configure, account.Write, account.Read}
	var got permissions
	err := a.doRequest(ctx, http.MethodGet, path, nil, &got)
	if err == nil && got != want {
		err = a.doRequest(ctx, http.MethodPut, path, want, nil)
	}
	if err != nil && !errors.Is(err, ErrNotFound) { // a missing account is being replaced or deleted
		return fmt.Errorf("update the permissions of broker account %s: %w", account.Name, err)
	}
	return nil
}

// AccountInfo is the broker's record of an account.
type AccountInfo struct {
	Name         string
	PasswordHash string
	Configure    string
	Write        string
	Read         string
	Topics       []TopicPermission
}

// Account returns the named account, or ErrNotFound.
func (a Admin) Account(ctx context.Context, name string) (AccountInfo, error) {
	var user struct {
		Name         string `json:"name"`
		PasswordHash string `json:"password_hash"`
	}
	var permissions []struct{ Configure, Write, Read string }
	var topics []struct{ Exchange, Write, Read string }
	path := "/api/users/" + url.PathEscape(name)
	err := a.doRequest(ctx, http.MethodGet, path, nil, &user)
	if err == nil {
		err = a.doRequest(ctx, http.MethodGet, path+"/permissions", nil, &permissions)
	}
	if err == nil {
		err = a.doRequest(ctx, http.MethodGet, path+"/topic-permissions", nil, &topics)
	}
	if err != nil {
		return AccountInfo{}, fmt.Errorf("look up broker account %s: %w", name, err)
	}
	info := AccountInfo{Name: user.Name, PasswordHash: user.PasswordHash}
	for _, p := range permissions {
		info.Configure, info.Write, info.Read = p.Configure, p.Write, p.Read
	}
	for _, t := range topics {
		info.Topics = append(info.Topics, TopicPermission(t))
	}
	return info, nil
}

// PasswordHashes returns the password hash of every account, by name.
func (a Admin) PasswordHashes(ctx context.Context) (map[string]string, error) {
	var users []struct {
		Name string `json:"name"`
		Hash string `json:"password_hash"`
	}
	if err := a.doRequest(ctx, http.MethodGet, "/api/users?columns=name,password_hash", nil, &users); err != nil {
		return nil, fmt.Errorf("list broker accounts: %w", err)
	}
	hashes := make(map[string]string, len(users))
	for _, user := range users {
		hashes[user.Name] = user.Hash
	}
	return hashes, nil
}

// Connection is an open client connection to the broker.
type Connection struct {
	Name       string // assigned by the broker; identifies the connection in the management API
	User       string
	ClientName string // connection name chosen by the client
	Peer       string
	State      string // running, blocked, blocking, ...
}

// ListConnections lists the broker's connections. The list may be a few seconds out of date.
func (a Admin) ListConnections(ctx context.Context) ([]Connection, error) {
	var response []struct {
		Name       string          `json:"name"`
		User       string          `json:"user"`
		Peer       string          `json:"peer_host"`
		State      string          `json:"state"`
		Properties json.RawMessage `json:"client_properties"`
	}
	// Request only the needed columns. The full response for a few thousand nodes would exceed MaxBody.
	const path = "/api/connections?columns=name,user,peer_host,state,client_properties.connection_name"
	if err := a.doRequest(ctx, http.MethodGet, path, nil, &response); err != nil {
		return nil, fmt.Errorf("list broker connections: %w", err)
	}
	var connections []Connection
	for _, c := range response {
		var properties struct {
			Name string `json:"connection_name"`
		}
		_ = json.Unmarshal(c.Properties, &properties) // ignore the error: without properties, the broker sends [] instead of an object
		connections = append(connections, Connection{
			Name: c.Name, User: c.User, ClientName: properties.Name, Peer: c.Peer, State: c.State,
		})
	}
	return connections, nil
}

// QueueInfo holds a queue's statistics from the management API, which lag by a few seconds. [Conn.Inspect] is
// current, but omits unacknowledged messages.
type QueueInfo struct {
	Messages  int `json:"messages"` // total of ready and unacknowledged messages
	Unacked   int `json:"messages_unacknowledged"`
	Consumers int `json:"consumers"`
}

// QueueInfo returns a queue's statistics, or ErrNotFound.
func (a Admin) QueueInfo(ctx context.Context, queue string) (QueueInfo, error) {
	var info QueueInfo
	if err := a.doRequest(ctx, http.MethodGet, "/api/queues/"+vhost+"/"+url.PathEscape(queue), nil, &info); err != nil {
		return QueueInfo{}, fmt.Errorf("look up queue %s: %w", queue, err)
	}
	return info, nil
}

// Alarms lists the active memory and disk alarms, each with its broker node. An alarm blocks publishing.
func (a Admin) Alarms(ctx context.Context) ([]string, error) {
	var nodes []struct {
		Name   string `json:"name"`
		Memory bool   `json:"mem_alarm"`
		Disk   bool   `json:"disk_free_alarm"`
	}
	if err := a.doRequest(ctx, http.MethodGet, "/api/nodes", nil, &nodes); err != nil {
		return nil, fmt.Errorf("look up broker alarms: %w", err)
	}
	var alarms []string
	for _, n := range nodes {
		if n.Memory {
			alarms = append(alarms, "memory of "+n.Name)
		}
		if n.Disk {
			alarms = append(alarms, "disk of "+n.Name)
		}
	}
	return alarms, nil
}

func (a Admin) newClient() (*http.Client, error) {
	ca := a.CA
	if ca == "" && len(a.Fingerprints) == 0 {
		ca = schema.SystemCA
	}
	var trust pki.Trust
	if !strings.HasPrefix(a.URL, "http://") {
		var err error
		if trust, err = pki.NewTrust(a.Fingerprints, ca); err != nil {
			return nil, fmt.Errorf("management API credential: %w", err)
		}
	}
	transport := &http.Transport{}
	failover.Route(transport, &failover.Cursor{}, a.Addresses, trust.ClientConfig)
	return &http.Client{Transport: transport, Timeout: 30 * time.Second}, nil
}

// doRequest sends one JSON request. Errors include the broker's reason but never a password.
func (a Admin) doRequest(ctx context.Context, method, path string, in, out any) error {
	var body io.Reader
	if in != nil {
		data, err := json.Marshal(in)
		if err != nil {
			return err
		}
		body = bytes.NewReader(data)
	}
	request, err := http.NewRequestWithContext(ctx, method, strings.TrimSuffix(a.URL, "/")+path, body)
	if err != nil {
		return err
	}
	request.SetBasicAuth(a.User, a.Password)
	request.Header.Set("Content-Type", "application/json")
	client := a.Client
	if client == nil {
		if client, err = a.newClient(); err != nil {
			return err
		}
		request.Close = true // the client is discarded, so an idle connection would leak
	}
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	data, err := io.ReadAll(io.LimitReader(response.Body, MaxBody))
	switch {
	case err != nil:
		return err
	case response.StatusCode == http.StatusNotFound:
		return ErrNotFound
	case response.StatusCode == http.StatusUnauthorized:
		return fmt.Errorf("%w: user %s", ErrRefused, a.User)
	case response.StatusCode == http.StatusBadRequest && bytes.Contains(data, []byte("user_already_exists")):
		return errUserExists
	case response.StatusCode >= 300:
		return fmt.Errorf("management API returned %s: %s", response.Status, data[:min(len(data), 500)])
	case out == nil:
		return nil
	}
	return json.Unmarshal(data, out)
}

// HashPassword returns a hash in the rabbit_password_hashing_sha256 format: base64 of a 4-byte salt followed
// by the SHA-256 of salt and password.
func HashPassword(password string) (string, error) {
	if password == "" {
		return "", errors.New("password is empty")
	}
	salt := make([]byte, 4)
	if _, err := rand.Read(salt); err != nil {
		return "", err
	}
	sum := sha256.Sum256(append(salt[:4:4], password...))
	return base64.StdEncoding.EncodeToString(slices.Concat(salt, sum[:])), nil
}
