package appdata

import (
	"slices"
	"strconv"
	"testing"
	"time"
)

// sharing gives the points one common file.
func sharing(bytes int64, points ...localPoint) []localPoint {
	for i := range points {
		points[i].shared = []sharedFile{{inode: 1, links: int64(len(points)), bytes: bytes}}
	}
	return points
}

func TestSelectEvictions(t *testing.T) {
	deploy := func(module, id string, bytes int64) localPoint {
		return localPoint{module: module, id: id, kind: routinePoint, bytes: bytes}
	}
	written := func(module, id string, bytes int64) localPoint {
		return localPoint{module: module, id: id, kind: writtenPoint, bytes: bytes}
	}
	with := func(info routineInfo, p localPoint) localPoint {
		p.routineInfo = info
		return p
	}
	ignored := func(id string, bytes int64) localPoint {
		return localPoint{module: "shop", id: id, kind: ignoredPoint, bytes: bytes}
	}
	job := routineInfo{BeforeJob: true}
	var many []localPoint
	for i := range maxWrittenPoints + 1 {
		many = append(many, written("shop", strconv.Itoa(i), 1))
	}
	hourly := func(id string, bytes int64) localPoint {
		return localPoint{module: "shop", id: id, kind: periodicPoint, bytes: bytes}
	}
	var hours []localPoint
	for i := range maxPeriodicPoints + 1 {
		hours = append(hours, hourly(strconv.Itoa(i), 1))
	}
	for _, c := range []struct {
		name    string
		points  []localPoint // oldest first
		lacking int64        // the bytes that the disk needs
		want    []string
	}{
		{
			name:   "a large point displaces nothing",
			points: []localPoint{deploy("shop", "older", 1), deploy("shop", "newest", 1), deploy("wiki", "only", 1), deploy("photos", "large", 1000)},
		},
		{
			name:   "a large spare point goes alone",
			points: []localPoint{deploy("shop", "small", 1), deploy("shop", "large", 1000), deploy("shop", "newest", 1)},
			want:   []string{"large"},
		},
		{
			name:   "the point of the last release job stays",
			points: []localPoint{with(job, deploy("shop", "job 1", 200)), with(job, deploy("shop", "job 2", 200)), deploy("shop", "a", 200), deploy("shop", "b", 200)},
			want:   []string{"a", "job 1"},
		},
		{
			name:   "hourly points displace none of a deploy",
			points: []localPoint{deploy("shop", "older", 60), deploy("shop", "newest", 200), hourly("1", 60), hourly("2", 200)},
			want:   []string{"1"},
		},
		{name: "hourly points cover two days", points: hours, want: []string{"0"}},
		{
			name:   "a torn point does not replace a consistent one",
			points: []localPoint{hourly("consistent", 200), with(routineInfo{Torn: true}, hourly("1", 200)), with(routineInfo{Torn: true}, hourly("2", 200))},
			want:   []string{"1"},
		},
		{
			name:   "an empty point does not replace one with data",
			points: []localPoint{deploy("shop", "data", 200), with(routineInfo{Empty: true}, deploy("shop", "empty", 1))},
		},
		{
			name:   "written files go after the points of deploys",
			points: []localPoint{written("shop", "files 1", 60), written("shop", "files 2", 200), deploy("shop", "a", 60), deploy("shop", "b", 60)},
			want:   []string{"a"},
		},
		{
			name:   "points of ignored files are few, and displace no data",
			points: []localPoint{written("shop", "files", 200), ignored("1", 1), ignored("2", 1), ignored("3", 1), ignored("4", 1), ignored("5", 1), ignored("6", 1)},
			want:   []string{"1"},
		},
		{
			name:    "a full disk takes ignored files first",
			points:  []localPoint{deploy("shop", "older", 10), deploy("shop", "newest", 10), ignored("logs", 10)},
			lacking: 5,
			want:    []string{"logs"},
		},
		{
			name:   "a file that the newest point has too costs nothing",
			points: sharing(1000, deploy("shop", "a", 1), deploy("shop", "b", 1), deploy("shop", "newest", 1)),
		},
		{
			name:   "a file of spare points counts once",
			points: append(sharing(60, deploy("shop", "a", 1), deploy("shop", "b", 1)), deploy("shop", "newest", 1)),
		},
		{
			name:   "a large file goes with all of its spare points",
			points: append(sharing(1000, deploy("shop", "a", 1), deploy("shop", "b", 1)), deploy("shop", "newest", 1)),
			want:   []string{"b", "a"},
		},
		{
			name:    "a file that a removal's point has too cannot relieve the disk",
			points:  sharing(1000, deploy("shop", "newest", 1), deploy("shop", "removal", 1))[:1],
			lacking: 15,
		},
		{name: "the number of points with written files is limited", points: many, want: []string{"0"}},
		{
			name:    "a full disk takes spare points first, and no more than it needs",
			points:  []localPoint{deploy("wiki", "only", 10), deploy("shop", "older", 10), deploy("shop", "newest", 10)},
			lacking: 15,
			want:    []string{"older", "only"},
		},
		{
			name:    "nothing goes in vain",
			points:  []localPoint{written("shop", "files", 1000), deploy("wiki", "only", 10)},
			lacking: 15,
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			for i := range c.points {
				c.points[i].time = time.Unix(int64(i), 0)
			}
			var got []string
			for _, p := range selectEvictions(c.points, 100, func(freed int64) bool { return freed >= c.lacking }) {
				got = append(got, p.id)
			}
			if !slices.Equal(got, c.want) {
				t.Errorf("evicted = %q, want %q", got, c.want)
			}
		})
	}
}
