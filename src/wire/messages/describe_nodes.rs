//! `DescribeNodes` (key 31011), versions 0-0, flexible from 0: generated from
//! `src/wire/schema/describe_nodes.txt`, do not edit. A version's fields are written and read;
//! a field that a version lacks reads as its default.

use super::Request;
use crate::{api::ApiKey, error_code::ErrorCode, reader::{DecodeError, Reader}, writer::Writer};

#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct DescribeNodesRequest {
    pub node_ids: Vec<i32>,
}

impl DescribeNodesRequest {
    pub fn decode(r: &mut Reader<'_>, v: i16) -> Result<Self, DecodeError> {
        r.set_flexible(true);
        let mut m = Self::default();
        m.node_ids = r.array(Reader::i32)?;
        r.skip_tags()?;
        Ok(m)
    }

    pub fn encode(&self, w: &mut Writer, v: i16) {
        w.set_flexible(true);
        w.array(&self.node_ids, |w, e| w.i32(*e));
        w.no_tags();
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct DescribeNodesResponse {
    pub throttle_time_ms: i32,
    pub error_code: ErrorCode,
    pub nodes: Vec<DescribedNode>,
    pub awaited_voters: Vec<i32>,
}

impl DescribeNodesResponse {
    pub fn decode(r: &mut Reader<'_>, v: i16) -> Result<Self, DecodeError> {
        r.set_flexible(true);
        let mut m = Self::default();
        m.throttle_time_ms = r.i32()?;
        m.error_code = r.error_code()?;
        m.nodes = r.array(|r| DescribedNode::decode(r, v))?;
        m.awaited_voters = r.array(Reader::i32)?;
        r.skip_tags()?;
        Ok(m)
    }

    pub fn encode(&self, w: &mut Writer, v: i16) {
        w.set_flexible(true);
        w.throttle_time(self.throttle_time_ms);
        w.error_code(self.error_code);
        w.array(&self.nodes, |w, e| e.encode(w, v));
        w.array(&self.awaited_voters, |w, e| w.i32(*e));
        w.no_tags();
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct DescribedNode {
    pub node_id: i32,
    pub is_broker: bool,
    pub is_controller: bool,
}

impl DescribedNode {
    fn decode(r: &mut Reader<'_>, v: i16) -> Result<Self, DecodeError> {
        let mut m = Self::default();
        m.node_id = r.i32()?;
        m.is_broker = r.bool()?;
        m.is_controller = r.bool()?;
        r.skip_tags()?;
        Ok(m)
    }

    fn encode(&self, w: &mut Writer, v: i16) {
        w.i32(self.node_id);
        w.bool(self.is_broker);
        w.bool(self.is_controller);
        w.no_tags();
    }
}

impl Request for DescribeNodesRequest {
    const API: ApiKey = ApiKey::DescribeNodes;
    type Response<'r> = DescribeNodesResponse;

    fn encode(&self, w: &mut Writer, v: i16) {
        self.encode(w, v);
    }

    fn decode_response<'r>(r: &mut Reader<'r>, v: i16) -> Result<Self::Response<'r>, DecodeError> {
        Self::Response::decode(r, v)
    }
}
