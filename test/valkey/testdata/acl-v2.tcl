# SPDX-License-Identifier: Apache-2.0

source tests/lateral/acl.tcl
