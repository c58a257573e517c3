package placement

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// matchesDevice reports whether a device satisfies the request, regardless of whether it is free.
func (d *DeviceRequest) matchesDevice(a *Atom) bool {
	if a.Class != d.Class || a.Sharing != d.Sharing {
		return false
	}
	for key, value := range d.Selector {
		if a.Attributes[key] != value {
			return false
		}
	}
	return true
}

// deviceCount is the number of free and total devices on a node that match a request.
type deviceCount struct{ free, all int }

// countDevices counts the matching devices on n for each device request. It caches the most recent result,
// because the same node is usually queried several times in a row.
func (p *planner) countDevices(n *Node) []deviceCount {
	if p.counted == n {
		return p.deviceCounts
	}
	p.counted, p.deviceCounts = n, p.deviceCounts[:0]
	for i := range p.request.Devices {
		d, t := &p.request.Devices[i], deviceCount{}
		for j := range n.Atoms {
			if a := &n.Atoms[j]; d.matchesDevice(a) {
				t.all++
				if a.holderDuring(p.request.During) == "" {
					t.free++
				}
			}
		}
		p.deviceCounts = append(p.deviceCounts, t)
	}
	return p.deviceCounts
}

// describeDeviceShortage explains why a node cannot satisfy a device request: either it has too few such
// devices, or they are already booked.
func (p *planner) describeDeviceShortage(n *Node, d *DeviceRequest, count deviceCount) string {
	if count.all < d.Count || count.free == count.all {
		if count.all == 0 {
			return "no " + d.Class
		}
		return fmt.Sprintf("only %d %s", count.all, d.Class)
	}
	var holders []string
	for i := range n.Atoms {
		if a := &n.Atoms[i]; d.matchesDevice(a) {
			if by := a.holderDuring(p.request.During); by != "" && !slices.Contains(holders, by) {
				holders = append(holders, by)
			}
		}
	}
	slices.Sort(holders)
	if more := len(holders) - 2; more > 0 {
		holders = append(holders[:2], fmt.Sprintf("%d more", more))
	}
	return d.Class + " held by " + strings.Join(holders, ", ")
}

// pickDevices chooses the devices to book on a node.
func (p *planner) pickDevices(n *Node) ([]Atom, *Rejected) {
	if p.request.WholeNode {
		return n.Atoms, nil
	}
	var picked []Atom
	for _, d := range p.devices {
		free := make([]Atom, 0, len(n.Atoms))
		for i := range n.Atoms {
			a := &n.Atoms[i]
			if d.matchesDevice(a) && a.holderDuring(p.request.During) == "" && !slices.ContainsFunc(picked, func(b Atom) bool { return b.ID == a.ID }) {
				free = append(free, *a)
			}
		}
		slices.SortFunc(free, func(a, b Atom) int { return cmp.Compare(a.ID, b.ID) })
		chosen, rejected := p.pickDevicesForRequest(n, d, free)
		if rejected != nil {
			return nil, rejected
		}
		picked = append(picked, chosen...)
	}
	return picked, nil
}

// pickDevicesForRequest chooses free devices for one device request. It first asks the plugins that have a
// [Picker] for the device class. If none makes a choice, it takes the first suitable devices.
func (p *planner) pickDevicesForRequest(n *Node, d DeviceRequest, free []Atom) ([]Atom, *Rejected) {
	for _, plugin := range p.plugins {
		for _, picker := range plugin.hooks.PreferAllocation {
			if picker.Class != d.Class {
				continue
			}
			reject := func(detail, format string, args ...any) *Rejected {
				return &Rejected{Node: n.ID, Filter: plugin.ID(), Reason: fmt.Sprintf(format, args...), Detail: detail}
			}
			offer := make([]Atom, len(free))
			for i, a := range free {
				offer[i] = a.clone()
			}
			picked, panicked := callPlugin(func() []Atom { return picker.Pick(d.clone(), offer, View(n)) })
			if panicked != "" {
				return nil, reject(panicked, "the picker for %s panicked", d.Class)
			}
			if picked == nil {
				continue
			}
			chosen, reason := checkPickedDevices(d, free, picked)
			if reason != "" {
				return nil, reject("", "%s", reason)
			}
			return chosen, nil
		}
	}
	if chosen := findLinkedDevices(d, free); chosen != nil {
		return chosen, nil
	}
	reason := fmt.Sprintf("no %d free %s", d.Count, d.Class)
	if d.requiredInterconnect() != "" {
		reason += " linked by " + d.requiredInterconnect()
	}
	return nil, &Rejected{Node: n.ID, Filter: FilterCapacity, Reason: reason}
}

// checkPickedDevices validates the devices that a plugin picked. It returns their entries from the list of
// free devices, or the reason why the choice is invalid.
func checkPickedDevices(d DeviceRequest, free, picked []Atom) (chosen []Atom, reason string) {
	if len(picked) != d.Count {
		return nil, fmt.Sprintf("picked %d %s instead of %d", len(picked), d.Class, d.Count)
	}
	for _, a := range picked {
		same := func(b Atom) bool { return b.ID == a.ID }
		if slices.ContainsFunc(chosen, same) {
			return nil, "picked one " + d.Class + " twice"
		}
		at := slices.IndexFunc(free, same)
		if at < 0 {
			return nil, "picked a " + d.Class + " that was not offered"
		}
		if link := d.requiredInterconnect(); link != "" && !isDeviceLinkedToAll(free[at], chosen, link) {
			return nil, "picked " + d.Class + " that are not linked by " + link
		}
		chosen = append(chosen, free[at])
	}
	return chosen, ""
}

// requiredInterconnect returns the kind of link required between the requested devices, such as "nvlink", or
// "" if there is no such requirement.
func (d DeviceRequest) requiredInterconnect() string {
	link, _ := strings.CutSuffix(d.Topology, "-all")
	return link
}

func isDeviceLinkedToAll(a Atom, others []Atom, link string) bool {
	for _, b := range others {
		if !slices.Contains(a.Links[link], b.Name) || !slices.Contains(b.Links[link], a.Name) {
			return false
		}
	}
	return true
}

// maxLinkSearchSteps bounds the search for a set of devices that are all interconnected (by NVLink, for
// example), which can take exponential time.
const maxLinkSearchSteps = 10_000

// findLinkedDevices picks d.Count devices from free, or returns nil if it finds no suitable set. If d
// requires an interconnect, such as NVLink, every pair of picked devices must have such a link.
func findLinkedDevices(d DeviceRequest, free []Atom) []Atom {
	link := d.requiredInterconnect()
	if link == "" {
		if len(free) < d.Count {
			return nil
		}
		return free[:d.Count:d.Count]
	}
	tried := 0
	var search func(chosen, rest []Atom) []Atom
	search = func(chosen, rest []Atom) []Atom {
		if len(chosen) == d.Count {
			return chosen
		}
		for i, a := range rest {
			if tried++; tried > maxLinkSearchSteps || len(chosen)+len(rest)-i < d.Count {
				return nil
			}
			if isDeviceLinkedToAll(a, chosen, link) {
				if found := search(append(chosen, a), rest[i+1:]); found != nil {
					return found
				}
			}
		}
		return nil
	}
	return search(make([]Atom, 0, d.Count), free)
}
