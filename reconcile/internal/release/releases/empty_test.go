package releases

import (
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
)

func TestDeployNeedsAReplicaUnlessNoneIsDue(t *testing.T) {
	due := api.Reservation{State: api.ReservationBooked}
	later := api.Reservation{State: api.ReservationBooked, Wanted: api.Wanted{From: time.Now().Add(time.Hour)}}
	for _, c := range []struct {
		name, manifest string
		replicas       []api.Reservation
		wantRefused    bool
	}{
		{name: "booked but not assigned", replicas: []api.Reservation{due}, wantRefused: true},
		{name: "another replica runs", manifest: "sha256:1", replicas: []api.Reservation{due}},
		{name: "starts later", replicas: []api.Reservation{later}},
		{name: "no replicas requested"},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := newRelease(api.ReleaseIn{Module: "shop"}, "anna")
			r.Manifest = c.manifest
			err := drafted{planned: &planned{release: r}, placed: &api.PlaceOut{Reservations: c.replicas}}.checkNotEmpty()
			if refused := err != nil; refused != c.wantRefused {
				t.Errorf("error = %v, want a refusal: %t", err, c.wantRefused)
			}
		})
	}
}
