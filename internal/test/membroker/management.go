package membroker

import (
	"bytes"
	"encoding/json"
	"io"
	"maps"
	"net"
	"net/http"
	"slices"
)

// managementCall is a request to the management API, by an administrator.
type managementCall struct {
	*Broker
	name string // of the account, queue or policy in the path
	body []byte
}

// The responses that have no body.
const (
	done       = status(http.StatusNoContent)
	missing    = status(http.StatusNotFound)
	badRequest = status(http.StatusBadRequest)
)

type status int

type object = map[string]any

func (b *Broker) managementHandler() http.Handler {
	mux := http.NewServeMux()
	for pattern, respond := range map[string]func(managementCall) any{
		"GET /api/users":                          managementCall.listUsers,
		"PUT /api/users/{name}":                   managementCall.putUser,
		"DELETE /api/users/{name}":                managementCall.deleteUser,
		"GET /api/users/{name}":                   withAccount(func(_ managementCall, a *account) any { return a }),
		"GET /api/users/{name}/permissions":       withAccount(managementCall.listPermissions),
		"GET /api/users/{name}/topic-permissions": withAccount(func(_ managementCall, a *account) any { return a.topics }),
		"GET /api/permissions/%2F/{name}":         withAccount(managementCall.getPermissions),
		"PUT /api/permissions/%2F/{name}":         managementCall.putPermissions,
		"PUT /api/topic-permissions/%2F/{name}":   managementCall.putPermissions,
		"GET /api/policies/%2F/{name}":            managementCall.getPolicy,
		"PUT /api/policies/%2F/{name}":            managementCall.putPolicy,
		"GET /api/queues/%2F/{name}":              managementCall.getQueue,
		"GET /api/connections":                    managementCall.listConnections,
		"GET /api/connections/username/{name}":    managementCall.listConnections,
		"GET /api/nodes":                          func(managementCall) any { return []object{{"name": "memory"}} },
	} {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) { b.serveManagement(w, r, respond) })
	}
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		b.t.Errorf("membroker does not implement %s %s: add it, or use testenv.CleanBroker", r.Method, r.URL)
		w.WriteHeader(http.StatusNotImplemented)
	})
	return mux
}

func (b *Broker) serveManagement(w http.ResponseWriter, r *http.Request, respond func(managementCall) any) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return // the client is gone
	}
	code := http.StatusOK
	var out bytes.Buffer
	user, password, _ := r.BasicAuth()
	b.update(func() {
		if a := b.accounts[user]; !a.accepts(password) || a.Tags != "administrator" {
			code = http.StatusUnauthorized
			return
		}
		response := respond(managementCall{b, r.PathValue("name"), body})
		if s, ok := response.(status); ok {
			code = int(s)
		} else if json.NewEncoder(&out).Encode(response) != nil {
			code = http.StatusInternalServerError
		}
	})
	w.WriteHeader(code)
	_, _ = out.WriteTo(w)
}

func withAccount(respond func(managementCall, *account) any) func(managementCall) any {
	return func(c managementCall) any {
		if a := c.accounts[c.name]; a != nil {
			return respond(c, a)
		}
		return missing
	}
}

func (c managementCall) listUsers() any { return slices.Collect(maps.Values(c.accounts)) }

// putUser leaves the permissions and connections of an existing user alone.
func (c managementCall) putUser() any {
	updated := account{Name: c.name}
	if old := c.accounts[c.name]; old != nil {
		updated = *old
	}
	if json.Unmarshal(c.body, &updated) != nil {
		return badRequest
	}
	c.accounts[c.name] = &updated
	return done
}

func (c managementCall) deleteUser() any {
	if c.accounts[c.name] == nil {
		return missing
	}
	delete(c.accounts, c.name)
	for _, client := range c.connections {
		if client.user == c.name && !client.closing {
			client.close(&exception{320, "CONNECTION_FORCED - user '" + c.name + "' is deleted"})
		}
	}
	return done
}

func (managementCall) listPermissions(a *account) any {
	if a.resources == nil {
		return []permissions{}
	}
	return []permissions{*a.resources}
}

func (managementCall) getPermissions(a *account) any {
	if a.resources == nil {
		return missing
	}
	return a.resources
}

// putPermissions sets the permissions on resources, or those on topics if the request names an exchange.
func (c managementCall) putPermissions() any {
	var p permissions
	a := c.accounts[c.name]
	if a == nil || json.Unmarshal(c.body, &p) != nil {
		return badRequest
	}
	if p.Exchange == "" {
		a.resources = &p
		return done
	}
	a.topics = slices.DeleteFunc(a.topics, func(old permissions) bool { return old.Exchange == p.Exchange })
	a.topics = append(a.topics, p)
	return done
}

func (c managementCall) getPolicy() any {
	if policy := c.policies[c.name]; policy != nil {
		return policy
	}
	return missing
}

// putPolicy only stores a policy. Mesh's lifts a default limit, which this broker does not have.
func (c managementCall) putPolicy() any {
	var policy object
	if json.Unmarshal(c.body, &policy) != nil {
		return badRequest
	}
	c.policies[c.name] = policy
	return done
}

func (c managementCall) getQueue() any {
	q := c.queues[c.name]
	if q == nil {
		return missing
	}
	return object{"messages": len(q.ready) + q.unacknowledged, "messages_unacknowledged": q.unacknowledged, "consumers": len(q.consumers)}
}

func (c managementCall) listConnections() any {
	list := []object{}
	for _, client := range c.connections {
		if !client.open || (c.name != "" && client.user != c.name) {
			continue
		}
		address := client.socket.RemoteAddr().String()
		host, _, _ := net.SplitHostPort(address)
		list = append(list, object{
			"name": address + " -> " + c.Host, "user": client.user, "peer_host": host, "state": "running",
			"client_properties": object{"connection_name": client.clientName},
		})
	}
	return list
}
