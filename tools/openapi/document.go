package main

import (
	"encoding/json"
	"fmt"
	"path"
)

// document is the subset of OpenAPI 3.0 that the API needs.
type document struct {
	OpenAPI    string                       `json:"openapi"`
	Info       json.RawMessage              `json:"info"`
	Servers    json.RawMessage              `json:"servers"`
	Security   json.RawMessage              `json:"security"`
	Tags       []tag                        `json:"tags"`
	Paths      ordered[ordered[*operation]] `json:"paths"`
	Components struct {
		SecuritySchemes json.RawMessage       `json:"securitySchemes"`
		Parameters      map[string]*parameter `json:"parameters"`
		Responses       ordered[*response]    `json:"responses"`
		Schemas         map[string]*schema    `json:"schemas"`
	} `json:"components"`
}

type tag struct {
	Name        string `json:"name"`
	Description string `json:"description"`
}

type operation struct {
	Tags        []string             `json:"tags"`
	OperationID string               `json:"operationId"`
	Summary     string               `json:"summary"`
	Description string               `json:"description,omitempty"`
	Security    json.RawMessage      `json:"security,omitempty"`
	Parameters  []*parameter         `json:"parameters,omitempty"`
	RequestBody *requestBody         `json:"requestBody,omitempty"`
	Responses   map[string]*response `json:"responses"`

	AuthRule    string   `json:"x-auth-rule,omitempty"` // the key in auth.Rules; it is not published
	OwnRecords  bool     `json:"-"`                     // some clients may call it too, although Roles does not list them
	Roles       []string `json:"x-roles,omitempty"`
	ClusterWide bool     `json:"x-cluster-wide,omitempty"`
	Internal    bool     `json:"x-internal,omitempty"`
}

type parameter struct {
	Ref         string  `json:"$ref,omitempty"`
	Name        string  `json:"name,omitempty"`
	In          string  `json:"in,omitempty"`
	Required    bool    `json:"required,omitempty"`
	Description string  `json:"description,omitempty"`
	Schema      *schema `json:"schema,omitempty"`
}

type requestBody struct {
	Required bool    `json:"required"`
	Content  content `json:"content"`
}

type response struct {
	Ref         string              `json:"$ref,omitempty"`
	Description string              `json:"description,omitempty"`
	Headers     ordered[*parameter] `json:"headers,omitempty"`
	Content     content             `json:"content,omitempty"`
}

// content maps a media type to its schema.
type content map[string]struct {
	Schema *schema `json:"schema"`
}

const jsonType = "application/json"

func jsonContent(s *schema) content { return content{jsonType: {s}} }

type schema struct {
	Ref                  string           `json:"$ref,omitempty"`
	Title                string           `json:"title,omitempty"`
	Description          string           `json:"description,omitempty"`
	Type                 string           `json:"type,omitempty"`
	Format               string           `json:"format,omitempty"`
	Pattern              string           `json:"pattern,omitempty"`
	Minimum              *int64           `json:"minimum,omitempty"`
	Maximum              *int64           `json:"maximum,omitempty"`
	Enum                 []string         `json:"enum,omitempty"`
	Default              json.RawMessage  `json:"default,omitempty"`
	Nullable             bool             `json:"nullable,omitempty"`
	AllOf                []*schema        `json:"allOf,omitempty"`
	Items                *schema          `json:"items,omitempty"`
	Required             []string         `json:"required,omitempty"`
	Properties           ordered[*schema] `json:"properties,omitempty"`
	AdditionalProperties json.RawMessage  `json:"additionalProperties,omitempty"`
}

func schemaRef(name string) *schema { return &schema{Ref: "#/components/schemas/" + name} }

// target returns the name of the component that the schema or its elements refer to, or "" if there is none.
func (s *schema) target() string {
	switch {
	case s.Ref != "":
		return path.Base(s.Ref)
	case s.AllOf != nil:
		return s.AllOf[0].target()
	case s.Items != nil:
		return s.Items.target()
	}
	return ""
}

// ordered is a JSON object that keeps the order of its keys, so that routes and fields appear as in the .proto files.
type ordered[T any] []entry[T]

type entry[T any] struct {
	key   string
	value T
}

func (o *ordered[T]) UnmarshalJSON(data []byte) error {
	d := strictDecoder(data)
	if open, err := d.Token(); err != nil || open != json.Delim('{') {
		return fmt.Errorf("%.40s is not an object", data)
	}
	for d.More() {
		key, err := d.Token()
		if err != nil {
			return err
		}
		e := entry[T]{key: key.(string)}
		if err := d.Decode(&e.value); err != nil {
			return fmt.Errorf("%s: %w", key, err)
		}
		*o = append(*o, e)
	}
	return nil
}

func (o ordered[T]) MarshalJSON() ([]byte, error) {
	out := []byte{'{'}
	for i, e := range o {
		if i > 0 {
			out = append(out, ',')
		}
		key, _ := json.Marshal(e.key)
		value, err := json.Marshal(e.value)
		if err != nil {
			return nil, err
		}
		out = fmt.Appendf(out, "%s:%s", key, value)
	}
	return append(out, '}'), nil
}
