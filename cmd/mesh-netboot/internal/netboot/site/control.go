package site

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/cmd/mesh-netboot/internal/netboot/bmc"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/protocol/netboot"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
)

// controlHandler serves the host. The response is the command's result, or an error as plain text.
func (s *Site) controlHandler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("POST "+netboot.PathOrder, func(w http.ResponseWriter, r *http.Request) {
		var request netboot.Request
		var result any
		err := json.NewDecoder(r.Body).Decode(&request)
		if err == nil {
			result, err = s.handleOrder(r.Context(), request)
		}
		respond(w, result, err)
	})
	mux.HandleFunc("POST "+netboot.PathImage, func(w http.ResponseWriter, r *http.Request) {
		query := r.URL.Query()
		image, err := s.convertImage(r.Context(), query.Get("source"), query.Get("format"), query.Get("digest"), r.Body)
		respond(w, image, err)
	})
	return mux
}

func respond(w http.ResponseWriter, result any, err error) {
	if err != nil {
		http.Error(w, err.Error(), http.StatusConflict)
		return
	}
	_ = json.NewEncoder(w).Encode(result) // fails only if the client has gone
}

func (s *Site) handleOrder(ctx context.Context, request netboot.Request) (any, error) {
	var order command.Order
	if err := json.Unmarshal(request.Order, &order); err != nil {
		return nil, err
	}
	switch order.Kind {
	case command.SiteTable.Name:
		var table netboot.Table
		if err := command.Decode(order.Payload, &table); err != nil {
			return nil, err
		}
		return nil, s.setTable(order, request.Key, table)
	case command.SitePrepare.Name:
		var in netboot.PrepareIn
		if err := command.Decode(order.Payload, &in); err != nil {
			return nil, err
		}
		return s.cachedImage(in.Source), nil
	case command.MachinePower.Name:
		return s.power(ctx, order, request.Secret)
	case command.MachineErase.Name, command.MachineConfigure.Name:
		return nil, s.storeOrder(order, request.Order)
	}
	return nil, fmt.Errorf("the module mesh-netboot does not support the command %s; deploy its newest build", order.Kind)
}

// setTable also drops the orders of operations that have ended, and all orders from before a restore.
func (s *Site) setTable(order command.Order, key []byte, table netboot.Table) error {
	var allowed []netboot.Entry
	for _, entry := range table.Machines {
		if err := refuseOwnMAC(entry.MAC); err != nil {
			s.Log.Error("ignored a machine", "error", err)
			continue
		}
		allowed = append(allowed, entry)
	}
	digest := table.Digest() // of the whole table, or the controller would send it again
	table.Machines = allowed
	s.mu.Lock()
	defer s.mu.Unlock()
	if order.Epoch < s.state.Epoch || (order.Epoch == s.state.Epoch && table.Version <= s.state.Table.Version) {
		return nil // overtaken by a newer table
	}
	next := state{Node: order.Node, Key: key, Epoch: order.Epoch, Table: table, Digest: digest}
	for _, stored := range s.state.Orders {
		if next.Epoch == s.state.Epoch && next.entry(stored.Target.MAC).Operation == stored.Target.Operation {
			next.Orders = append(next.Orders, stored)
		}
	}
	if err := files.WriteJSON(s.path(stateFile), next); err != nil {
		return err
	}
	s.state = next
	s.applyTable()
	return nil
}

func (s *Site) storeOrder(order command.Order, body json.RawMessage) error {
	var payload struct{ Target netboot.Target }
	if err := json.Unmarshal(order.Payload, &payload); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch operation := s.state.entry(payload.Target.MAC).Operation; {
	case operation == "" || operation != payload.Target.Operation || order.Epoch < s.state.Epoch:
		return fmt.Errorf("the operation on machine %s is no longer pending", payload.Target.MAC)
	case slices.ContainsFunc(s.state.Orders, func(stored storedOrder) bool { return stored.ID == order.ID }):
		return nil
	}
	next := s.state
	next.Orders = append(slices.Clone(next.Orders), storedOrder{ID: order.ID, Target: payload.Target, Body: body})
	if err := files.WriteJSON(s.path(stateFile), next); err != nil {
		return err
	}
	s.state = next
	return nil
}

func (s *Site) power(ctx context.Context, order command.Order, secret []byte) (api.MachinePower, error) {
	var in netboot.PowerIn
	var login netboot.Login
	if err := errors.Join(command.Decode(order.Payload, &in), json.Unmarshal(secret, &login)); err != nil {
		return api.MachinePower{}, err
	}
	if err := refuseOwnMAC(in.MAC); err != nil {
		return api.MachinePower{}, err
	}
	if in.Action == netboot.PowerNetboot {
		switch {
		case s.runsRamdisk(in.MAC): // as after an inspection; a server takes minutes to restart
			return api.MachinePower{Power: api.PowerOn}, nil
		case !s.mayBoot(in.MAC):
			return api.MachinePower{}, fmt.Errorf("the operation on machine %s is no longer pending", in.MAC)
		}
	}
	uuid, _ := os.ReadFile("/sys/class/dmi/id/product_uuid") // not every machine has one
	result, err := bmc.Do(ctx, in, login, strings.TrimSpace(string(uuid)))
	if in.Action != api.PowerStatus && in.Action != api.PowerOn {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.polls, in.MAC)
	}
	return result, err
}

func refuseOwnMAC(mac string) error {
	own, err := isOwnMAC(mac)
	if err != nil {
		return err
	}
	if own {
		return fmt.Errorf("%s is the site's own MAC address, and a site never acts on itself", mac)
	}
	return nil
}
