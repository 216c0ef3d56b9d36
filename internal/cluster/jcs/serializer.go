// SPDX-License-Identifier: Apache-2.0

package jcs

import (
	"bytes"
	"compress/zlib"
	"crypto/aes"
	"crypto/cipher"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"strings"
)

// A Serializer compresses or encrypts each stream in the frames and datagrams of JCS 3 and 4. Both
// sides must be configured with the same serializer, because the data does not identify it.
type Serializer struct {
	Compress bool // CompressingSerializer: a zlib stream

	// Key and GCM configure an EncryptingSerializer. Its output is a 12-byte initialization vector,
	// a 16-byte salt and the AES-256 ciphertext. ECB, the default mode of JCS, reveals equal blocks
	// and does not detect tampering. GCM has neither weakness.
	Key string // PreSharedKey; "" means no encryption
	GCM bool   // AesCipherTransformation=AES/GCM/NoPadding

	encryptFunc func([]byte) ([]byte, error) // created on first use, so that the key is derived only once
}

const (
	ivSize            = 12
	saltSize          = 16
	keyRounds         = 1000 // PBKDF2 iterations, as in JCS's EncryptingSerializer
	keySize           = 32
	transECB          = "AES/ECB/PKCS5Padding"
	transGCM          = "AES/GCM/NoPadding"
	serializerPackage = "utils.serialization."
)

// NewSerializer returns the serializer for the settings in a cache.ccf file. An empty class selects
// the StandardSerializer.
func NewSerializer(class, preSharedKey, transformation string) (Serializer, error) {
	below := class
	if g := GenerationOf(class); g != nil {
		below = strings.TrimPrefix(class, g.Root+".")
	}
	switch below {
	case "", serializerPackage + "StandardSerializer":
		return Serializer{}, nil
	case serializerPackage + "CompressingSerializer":
		return Serializer{Compress: true}, nil
	case serializerPackage + "EncryptingSerializer":
		if preSharedKey == "" {
			return Serializer{}, errors.New("an EncryptingSerializer without PreSharedKey: JCS can't create it either; add the key that the Java nodes have")
		}
		if transformation != "" && transformation != transECB && transformation != transGCM {
			return Serializer{}, fmt.Errorf("AesCipherTransformation %q is not supported; use %s or %s", transformation, transECB, transGCM)
		}
		return Serializer{Key: preSharedKey, GCM: transformation == transGCM}, nil
	case serializerPackage + "JSONSerializer":
		return Serializer{}, errors.New("JSONSerializer: no JCS node can send lateral messages with it (its mapper knows neither java.time nor the interfaces in a message); write StandardSerializer")
	}
	return Serializer{}, fmt.Errorf("serializer %q does not exist in JCS", class)
}

// Standard reports whether s is the StandardSerializer, which neither compresses nor encrypts.
func (s *Serializer) Standard() bool { return !s.Compress && s.Key == "" }

// Seal compresses or encrypts stream and appends the result to dst. It is not safe for concurrent
// use, because the first call derives the encryption key and caches it in s. Each message gets a
// new initialization vector.
func (s *Serializer) Seal(dst, stream []byte) ([]byte, error) {
	switch {
	case s.Compress:
		buf := bytes.NewBuffer(dst)
		z, err := zlib.NewWriterLevel(buf, zlib.BestCompression)
		if err != nil {
			return dst, err
		}
		if _, err = z.Write(stream); err == nil {
			err = z.Close()
		}
		return buf.Bytes(), err
	case s.Key != "":
		return s.encrypt(dst, stream)
	}
	return append(dst, stream...), nil
}

func (s *Serializer) encrypt(dst, stream []byte) ([]byte, error) {
	// Key derivation is slow, so use one salt, and therefore one key, for all messages.
	if s.encryptFunc == nil {
		salt := make([]byte, saltSize)
		rand.Read(salt) // never fails
		block, err := s.cipher(salt)
		if err != nil {
			return dst, err
		}
		s.encryptFunc = func(stream []byte) ([]byte, error) {
			iv := make([]byte, ivSize, ivSize+saltSize+len(stream)+2*aes.BlockSize)
			rand.Read(iv)
			out := append(iv, salt...)
			if s.GCM {
				gcm, err := cipher.NewGCM(block)
				if err != nil {
					return nil, err
				}
				return gcm.Seal(out, iv[:ivSize], stream, nil), nil
			}
			// ECB mode: add PKCS #5 padding, and encrypt each block in place.
			at := len(out)
			pad := aes.BlockSize - len(stream)%aes.BlockSize
			out = append(append(out, stream...), bytes.Repeat([]byte{byte(pad)}, pad)...)
			for b := out[at:]; len(b) > 0; b = b[aes.BlockSize:] {
				block.Encrypt(b, b)
			}
			return out, nil
		}
	}
	out, err := s.encryptFunc(stream)
	return append(dst, out...), err
}

func (s *Serializer) cipher(salt []byte) (cipher.Block, error) {
	key, err := pbkdf2.Key(sha256.New, s.Key, salt, keyRounds, keySize)
	if err != nil {
		return nil, err
	}
	return aes.NewCipher(key)
}

// openError wraps a decompression or decryption error with its likely cause: the peer uses a
// different serializer or key.
func (s *Serializer) openError(err error) error {
	return fmt.Errorf("%w: it can't be opened with the %s (%w); the peer uses a different serializer or key", ErrProtocol, s, err)
}

// String returns the name of the serializer in JCS.
func (s *Serializer) String() string {
	switch {
	case s.Compress:
		return "CompressingSerializer"
	case s.GCM:
		return "EncryptingSerializer " + transGCM
	case s.Key != "":
		return "EncryptingSerializer " + transECB
	}
	return "StandardSerializer"
}

// Open decompresses or decrypts a stream produced by Seal or by a Java node. Streams that
// decompress to more than MaxFrame bytes are refused.
func (s *Serializer) Open(b []byte) ([]byte, error) { return s.open(b, MaxFrame) }

func (s *Serializer) open(b []byte, most int64) ([]byte, error) {
	switch {
	case s.Compress:
		z, err := zlib.NewReader(bytes.NewReader(b))
		if err != nil {
			return nil, s.openError(err)
		}
		out, err := io.ReadAll(io.LimitReader(z, most+1))
		if err == nil && int64(len(out)) > most {
			err = fmt.Errorf("more than %d bytes", most)
		}
		if err != nil {
			return nil, s.openError(err)
		}
		return out, nil
	case s.Key != "":
		return s.decrypt(b)
	}
	return b, nil
}

func (s *Serializer) decrypt(b []byte) ([]byte, error) {
	if len(b) < ivSize+saltSize {
		return nil, s.openError(fmt.Errorf("%d bytes are too few for the initialization vector and the salt", len(b)))
	}
	// The sender chooses the salt, so derive the key for each message.
	iv, salt, text := b[:ivSize], b[ivSize:ivSize+saltSize], b[ivSize+saltSize:]
	block, err := s.cipher(salt)
	if err != nil {
		return nil, s.openError(err)
	}
	if s.GCM {
		gcm, err := cipher.NewGCM(block)
		if err == nil {
			text, err = gcm.Open(nil, iv, text, nil)
		}
		if err != nil {
			return nil, s.openError(err)
		}
		return text, nil
	}
	// ECB mode: decrypt each block, and strip the PKCS #5 padding.
	if len(text) == 0 || len(text)%aes.BlockSize != 0 {
		return nil, s.openError(fmt.Errorf("%d bytes are not a whole number of blocks", len(text)))
	}
	out := make([]byte, len(text))
	for i := 0; i < len(text); i += aes.BlockSize {
		block.Decrypt(out[i:], text[i:])
	}
	pad := int(out[len(out)-1])
	if pad == 0 || pad > aes.BlockSize {
		return nil, s.openError(errors.New("bad padding"))
	}
	return out[:len(out)-pad], nil
}
