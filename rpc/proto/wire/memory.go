package wire

import (
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// An item of two bytes can decode to a structure of more than a hundred. These are upper bounds for decoded items.
const (
	// ItemBytes covers an entry of a list or a map with the room for the list's growth, or a message without its fields.
	ItemBytes  = 48
	fieldBytes = 24
	// worstPerByte is assumed for the bytes that ItemMemory does not examine.
	worstPerByte = 256
)

// ItemMemory estimates the memory for the items that decoding data into m creates, without allocating any. It does not
// count the contents of strings.
func ItemMemory(data []byte, m proto.Message) int {
	return itemMemory(data, m.ProtoReflect().Descriptor().Fields())
}

func itemMemory(data []byte, fields protoreflect.FieldDescriptors) int {
	total := 0
	for len(data) > 0 {
		number, kind, tag := protowire.ConsumeTag(data)
		if tag < 0 || kind == protowire.StartGroupType {
			break
		}
		length := protowire.ConsumeFieldValue(number, kind, data[tag:])
		if length < 0 {
			break
		}
		value := data[tag : tag+length]
		data = data[tag+length:]
		switch field := fields.ByNumber(number); {
		case field == nil:
		case field.Message() != nil:
			content, _ := protowire.ConsumeBytes(value)
			nested := field.Message().Fields()
			total += ItemBytes + fieldBytes*nested.Len() + itemMemory(content, nested)
		case field.IsPacked():
			total += fieldBytes * len(value)
		case field.IsList():
			total += ItemBytes
		}
	}
	return total + worstPerByte*len(data) // a decoder may accept what this loop does not
}
