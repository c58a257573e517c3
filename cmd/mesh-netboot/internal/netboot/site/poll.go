package site

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"time"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/protocol/netboot"
	"github.com/mesh-control/mesh/reconcile/api"
)

const (
	// maxPoll limits what one machine adds to the site's reports.
	maxPoll = 64 << 10
	// ramdiskTimeout is how long after its last poll a ramdisk counts as running.
	ramdiskTimeout = 10 * time.Second
	maxRamdisks    = 4096
)

func (s *Site) ramdiskHandler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("POST /{mac}/poll", func(w http.ResponseWriter, r *http.Request) {
		mac, macErr := netboot.ParseMAC(r.PathValue("mac"))
		report, err := decodePoll(http.MaxBytesReader(w, r.Body, maxPoll))
		err = cmp.Or(macErr, err)
		if err != nil {
			s.Log.Warn("ignored a malformed message from a ramdisk", "from", r.RemoteAddr, "error", err)
			http.Error(w, "malformed message: "+err.Error(), http.StatusBadRequest)
			return
		}
		respond(w, s.poll(mac, report), nil)
	})
	mux.HandleFunc("GET /{mac}/image/{order}", func(w http.ResponseWriter, r *http.Request) {
		if source := s.imageOfOrder(r.PathValue("mac"), r.PathValue("order")); source != "" {
			http.ServeFile(w, r, s.imagePath(source)+dataSuffix)
		} else {
			http.NotFound(w, r)
		}
	})
	return mux
}

// decodePoll accepts only what the controller can store, because the message becomes part of the node's report.
func decodePoll(body io.Reader) (report netboot.Machine, err error) {
	if err := json.NewDecoder(body).Decode(&report); err != nil {
		return report, err
	}
	if report.Hardware != nil {
		var hardware api.Hardware
		if err := json.Unmarshal(report.Hardware, &hardware); err != nil {
			report.Hardware, report.Problem = nil, "malformed inspection: "+err.Error()
		} else if report.Hardware, err = json.Marshal(hardware); err != nil {
			return report, err
		}
	}
	encoded, err := json.Marshal(report)
	if err != nil {
		return netboot.Machine{}, err
	}
	if bytes.Contains(encoded, []byte(`\u0000`)) {
		return report, errors.New("it contains a NUL character")
	}
	return report, nil
}

// poll records a ramdisk's report, and returns the orders for that boot.
func (s *Site) poll(mac string, report netboot.Machine) netboot.Reply {
	s.mu.Lock()
	defer s.mu.Unlock()
	reply := netboot.Reply{Operation: s.state.entry(mac).Operation, Epoch: s.state.Epoch, Now: time.Now()}
	if s.isImpostor(mac, report.Key) {
		return reply
	}
	maps.DeleteFunc(s.polls, func(_ string, at time.Time) bool { return time.Since(at) > ramdiskTimeout })
	if len(s.polls) < maxRamdisks || reply.Operation != "" {
		s.polls[mac] = time.Now()
	}
	if reply.Operation == "" || report.Operation != reply.Operation {
		return reply
	}
	if !reflect.DeepEqual(s.status.Machines[mac], report) {
		s.status.Machines[mac], s.dirty = report, true
	}
	for _, order := range s.state.Orders {
		if order.Target == (netboot.Target{MAC: mac, Operation: reply.Operation, Boot: pki.KeyFingerprint(report.Key)}) {
			reply.Orders = append(reply.Orders, order.Body)
		}
	}
	return reply
}

// isImpostor reports whether the machine has an order for another key, whose ramdisk still polls. Only that ramdisk, the site
// and the controller know the key. After a real restart, the polls with the old key stop. The caller holds s.mu.
func (s *Site) isImpostor(mac string, key []byte) bool {
	stillPolls := time.Since(s.polls[mac]) < ramdiskTimeout || time.Since(s.opened) < ramdiskTimeout
	return stillPolls && slices.ContainsFunc(s.state.Orders, func(order storedOrder) bool {
		return order.Target.MAC == mac && order.Target.Boot != pki.KeyFingerprint(key)
	})
}

func (s *Site) runsRamdisk(mac string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Since(s.polls[mac]) < ramdiskTimeout
}

// imageOfOrder returns the source of the image that a stored order writes, or "".
func (s *Site) imageOfOrder(mac, id string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, order := range s.state.Orders {
		var body struct{ Payload netboot.EraseIn }
		if order.ID == id && order.Target.MAC == mac && json.Unmarshal(order.Body, &body) == nil {
			return body.Payload.Image.Source
		}
	}
	return ""
}
