package bus

import (
	"fmt"
	"net/url"
	"regexp"
	"strings"
)

// Account is a broker user and its permissions. Configure, Write and Read are regular expressions over
// exchange and queue names; "^$" permits nothing.
type Account struct {
	Name     string
	Password string
	// PasswordHash, if set, is used instead of Password. See [HashPassword].
	PasswordHash string
	Tags         string // management API tags; "" denies access to that API
	Configure    string // pattern of the exchanges and queues that the account may declare and delete
	Write        string // pattern of the exchanges that the account may publish to, and the queues that it may bind
	Read         string // pattern of the queues that the account may read or purge, and the exchanges that it may bind to
	Topics       []TopicPermission
}

// URL returns the account's connection URL for the broker at address (host:port).
func (a Account) URL(address string) string {
	u := url.URL{Scheme: "amqps", User: url.UserPassword(a.Name, a.Password), Host: address, Path: "/"}
	return u.String()
}

// TopicPermission restricts an account to matching routing keys on one topic exchange.
type TopicPermission struct {
	Exchange string
	Write    string
	Read     string
}

// Prefixes of broker account names. The full name is the prefix plus the node's name.
const (
	builderPrefix = "builder."
	nodePrefix    = "node."
)

// ControllerName is the name of the controller's account.
const ControllerName = "controller"

// BuilderName returns the account name of a node's builder.
func BuilderName(node string) string { return builderPrefix + node }

// NodeName returns the account name of a node's host.
func NodeName(node string) string { return nodePrefix + node }

// IsMachine reports whether name is the account of a host or a builder.
func IsMachine(name string) bool {
	return strings.HasPrefix(name, nodePrefix) || strings.HasPrefix(name, builderPrefix)
}

// BuilderAccount returns an account that can only consume build and inspection jobs, and publish build
// progress and results.
func BuilderAccount(node, password string) Account {
	return Account{
		Name: BuilderName(node), Password: password,
		Configure: "^$", Write: "^" + Answers + "$", Read: "^(" + Builds + "|" + regexp.QuoteMeta(Inspections) + ")$",
		Topics: publishOnlyPermissions(`^build\.(result|progress\..+)$`),
	}
}

// NodeAccount returns an account that can only consume the node's queues and publish its reports.
func NodeAccount(node, password string) Account {
	name := regexp.QuoteMeta(node)
	return Account{
		Name: NodeName(node), Password: password,
		Configure: "^$", Write: "^" + Answers + "$", Read: `^node\.` + name + `\.(declare|command)$`,
		Topics: publishOnlyPermissions(`^report\.` + name + `(\..+)?$`),
	}
}

func publishOnlyPermissions(routingKeyPattern string) []TopicPermission {
	return []TopicPermission{
		{Exchange: Answers, Write: routingKeyPattern, Read: "^$"},
		{Exchange: Orders, Write: "^$", Read: "^$"},
	}
}

// meshNames matches all of Mesh's exchanges and queues.
var meshNames = regexp.MustCompile(`^(mesh|mesh\.orders|builds|builds\.dead|builds\.cancelled|build-results|reports|node\..+|reply\..+)$`)

// ControllerAccount returns an account with full access to Mesh's exchanges and queues, but not to the
// default exchange or other queues. Its administrator tag lets the controller create the other accounts
// through the management API.
func ControllerAccount(password string) Account {
	names := meshNames.String()
	return Account{
		Name: ControllerName, Password: password, Tags: "administrator",
		Configure: names, Write: names, Read: names,
	}
}

// ForgedError reports that a message was published with a routing key that its sender may not use. Consumers
// reject and record the message.
type ForgedError struct {
	User string // sender; "" if the message has no user ID
	Key  string
	Want string
}

func (e *ForgedError) Error() string {
	return fmt.Sprintf("message with routing key %q was sent by account %q; allowed sender: %s", e.Key, e.User, e.Want)
}

// Builder returns the node of the builder that sent d. It returns a *ForgedError if d is not a build result
// or progress message, or if the sender is not a builder.
func (d Delivery) Builder() (node string, err error) {
	node, ok := strings.CutPrefix(d.UserID, builderPrefix)
	if !ok || node == "" || !d.isBuildResultOrProgress() {
		return "", &ForgedError{User: d.UserID, Key: d.Key, Want: "a builder"}
	}
	return node, nil
}

func (d Delivery) isBuildResultOrProgress() bool {
	return d.Exchange == Answers && (d.Key == KeyBuildResult || d.Key == KeyBuildProgress(d.CorrelationID))
}

// Reporter returns the node and optional topic from a message's routing key, report.<node>[.<topic>]. It
// returns a *ForgedError if the message was not sent by that node.
func (d Delivery) Reporter() (node, topic string, err error) {
	rest, ok := strings.CutPrefix(d.Key, "report.")
	node, topic, _ = strings.Cut(rest, ".")
	if !ok || node == "" || d.Exchange != Answers {
		return "", "", &ForgedError{User: d.UserID, Key: d.Key, Want: "nobody"}
	}
	if d.UserID != NodeName(node) {
		return "", "", &ForgedError{User: d.UserID, Key: d.Key, Want: NodeName(node)}
	}
	return node, topic, nil
}
