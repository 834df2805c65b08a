package main

import (
	"encoding/json"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	_ "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1" // registers the message descriptors
)

const protoPackage = "seatkeeper.v1"

// swagger is the output of protoc-gen-openapiv2.
type swagger struct {
	Tags        []tag
	Paths       ordered[ordered[swaggerOperation]]
	Definitions map[string]*schema
}

type swaggerOperation struct {
	Tags                              []string
	OperationID, Summary, Description string
	Parameters                        []swaggerParameter
	Responses                         map[string]struct {
		Description string
		Schema      *schema
	}
}

// swaggerParameter has the keywords of its schema inline, unless it is the body.
type swaggerParameter struct {
	schema
	Name, In string
	Required bool    `json:"required"`
	Body     *schema `json:"schema"`
	// CollectionFormat is always "multi", a repeated query parameter, which is the default in OpenAPI 3.
	CollectionFormat string
}

// usage records whether a message appears in requests, in responses or in both.
type usage int

const (
	inRequests usage = 1 << iota
	inResponses
)

// converter adds the generated routes, and the messages that they use, to an OpenAPI 3 document.
type converter struct {
	from *swagger
	to   *document
	used map[string]usage
}

func (c *converter) convert() error {
	for _, t := range c.from.Tags {
		i := slices.IndexFunc(c.to.Tags, func(listed tag) bool { return listed.Name == t.Name })
		if i < 0 {
			return fmt.Errorf("the service %s is missing from the tags of the base document", t.Name)
		}
		if c.to.Tags[i].Description == "" {
			c.to.Tags[i].Description = withoutSubject(unwrap(t.Description), t.Name)
		}
	}
	var paths ordered[ordered[*operation]]
	for _, p := range c.from.Paths {
		var methods ordered[*operation]
		for _, m := range p.value {
			methods = append(methods, entry[*operation]{m.key, c.operation(m.value)})
		}
		paths = append(paths, entry[ordered[*operation]]{p.key, methods})
	}
	c.to.Paths = append(paths, c.to.Paths...)
	for name, used := range c.used {
		if c.to.Components.Schemas[name] != nil {
			return fmt.Errorf("%s is defined both in a .proto file and in the base document", name)
		}
		if err := convertMessage(name, c.from.Definitions[name], used); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		c.to.Components.Schemas[name] = c.from.Definitions[name]
	}
	return nil
}

func (c *converter) operation(from swaggerOperation) *operation {
	method := strings.TrimRight(from.OperationID, "0123456789") // the generator numbers additional bindings
	summary, rest := firstSentence(withoutSubject(unwrap(from.Summary), method))
	success := from.Responses["200"]
	op := &operation{
		Tags: from.Tags, OperationID: from.OperationID, Summary: summary, Description: paragraphs(rest, unwrap(from.Description)),
		AuthRule:  fmt.Sprintf("/%s.%s/%s", protoPackage, from.Tags[0], method),
		Responses: map[string]*response{"200": {Description: success.Description, Content: jsonContent(c.use(success.Schema, inResponses))}},
	}
	for _, p := range from.Parameters {
		if p.In == "body" {
			op.RequestBody = &requestBody{Required: true, Content: jsonContent(c.use(p.Body, inRequests))}
			continue
		}
		s := &p.schema
		convertValue(s)
		op.Parameters = append(op.Parameters, &parameter{Name: p.Name, In: p.In, Description: s.Description, Schema: s,
			Required: p.Required || saysRequired(s.Description)})
		s.Description = ""
	}
	op.Parameters = append(op.Parameters, &parameter{Ref: "#/components/parameters/Forward"})
	return op
}

// use records the usage of a message and of all messages in it, and returns a reference to the message.
func (c *converter) use(s *schema, how usage) *schema {
	name := s.target()
	if name != "" && c.used[name]&how == 0 {
		c.used[name] |= how
		for _, p := range c.from.Definitions[name].Properties {
			c.use(p.value, how)
		}
	}
	return schemaRef(name)
}

// convertMessage makes a message's schema match gateway.JsonCodec. The codec refuses unknown fields. It writes every
// field that is not optional in the .proto file, and writes null for such a field if it is an unset message.
func convertMessage(name string, s *schema, used usage) error {
	convertValue(s)
	if s.Enum != nil {
		return nil
	}
	message, err := protoregistry.GlobalTypes.FindMessageByName(protoreflect.FullName(protoPackage + "." + name))
	if err != nil {
		return err
	}
	if used == inRequests {
		s.AdditionalProperties = json.RawMessage("false")
	}
	for _, p := range s.Properties {
		field := message.Descriptor().Fields().ByTextName(p.key)
		if field == nil {
			return fmt.Errorf("the Go code has no field %s; run make gen", p.key)
		}
		convertValue(p.value)
		alwaysWritten := field.ContainingOneof() == nil
		if used == inResponses && alwaysWritten || saysRequired(p.value.Description) {
			s.Required = append(s.Required, p.key)
		}
		p.value.Nullable = used&inResponses != 0 && alwaysWritten && field.HasPresence()
	}
	return nil
}

// convertValue converts a schema, apart from its properties, and adds the ranges that the generator omits.
func convertValue(s *schema) {
	s.Title, s.Description = "", paragraphs(unwrap(s.Title), unwrap(s.Description))
	switch {
	case s.Ref != "": // OpenAPI 3.0 ignores keywords next to a reference
		*s = schema{Description: s.Description, AllOf: []*schema{schemaRef(s.target())}}
	case s.Items != nil && s.Items.Ref != "":
		s.Items = schemaRef(s.target())
	case s.Items != nil:
		convertValue(s.Items)
	case s.Type == "integer" && s.Format == "int64": // how the generator writes uint32
		s.Minimum, s.Maximum = new(int64(0)), new(int64(math.MaxUint32))
	case s.Format == "uint64":
		s.Pattern = "^[0-9]{1,20}$"
	case s.Format == "int64":
		s.Pattern = "^-?[0-9]{1,19}$"
	}
}

// saysRequired reports whether a field's comment has the sentence "Required."
func saysRequired(comment string) bool { return strings.Contains(comment, ". Required.") }

var lineBreak = regexp.MustCompile(`(\S)\n *(\S)`)

// unwrap joins the lines of each paragraph of a comment.
func unwrap(comment string) string { return lineBreak.ReplaceAllString(comment, "$1 $2") }

func paragraphs(texts ...string) string {
	return strings.Join(slices.DeleteFunc(texts, func(s string) bool { return s == "" }), "\n\n")
}

// withoutSubject turns the comment "Kill revokes leases." into "Revokes leases."
func withoutSubject(comment, subject string) string {
	rest, ok := strings.CutPrefix(comment, subject+" ")
	if !ok {
		return comment
	}
	return strings.ToUpper(rest[:1]) + rest[1:]
}

func firstSentence(text string) (first, rest string) {
	if first, rest, ok := strings.Cut(text, ". "); ok {
		return first + ".", rest
	}
	return text, ""
}
