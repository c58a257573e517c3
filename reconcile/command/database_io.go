package command

import "time"

var (
	// TunnelDatabase has a host connect to a controller and serve [TunnelGrant.Database].
	TunnelDatabase = Kind{Name: "tunnel.database", Lane: LaneStream, Attested: true, Timeout: time.Minute, Payload: TunnelIn{}}
	// MeasureData returns a [BackupOut] with the parts whose size the host could read.
	MeasureData = Kind{Name: "data.measure", Lane: LaneBulk, Attested: true, Timeout: 20 * time.Second, Payload: MeasureDataIn{}}
)

// The values of [DatabaseGrant.Operation].
const (
	DatabaseConnect = "connect"
	DatabaseExport  = "export"
	DatabaseUpload  = "upload"
	DatabaseFollow  = "follow"
	DatabaseDiscard = "discard"
)

// DatabaseGrant allows one operation on one database.
type DatabaseGrant struct {
	Operation  string     `json:"operation"`
	Module     string     `json:"module"`
	Provision  string     `json:"provision"`
	Part       BackupPart `json:"part"`
	Extra      string     `json:"extra,omitempty"` // selects an extra database of Part
	Host       string     `json:"host"`            // with Port, where the module's containers connect
	Port       uint16     `json:"port"`
	Grants     string     `json:"grants"`               // the provider's directory of logins
	Extensions []string   `json:"extensions,omitempty"` // that the superuser may install
	Upload     string     `json:"upload,omitempty"`     // for [DatabaseFollow] and [DatabaseDiscard]
}

// MeasureDataIn is the payload of [MeasureData].
type MeasureDataIn struct {
	Module string       `json:"module"`
	Parts  []BackupPart `json:"parts"`
}
