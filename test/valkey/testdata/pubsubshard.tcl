# SPDX-License-Identifier: Apache-2.0

allow_own_server
