//! Builds a graph over vectors in a flat file and prints recall and speed at each ef as JSON, for `bench/`.
//!
//! `sweep FOLDER DIM THREADS EF,EF,… [QUANTIZATION [METRIC]]`: the directory holds `base` and `queries` (f32, little-endian, row
//! after row) and `truth` (i32, the ten nearest rows of each query). One thread searches. Each speed is the best of three passes
//! in wall-clock time, with the passes for all other efs between them. The vectors and the graph are mapped files. They are
//! written in pieces, as a server writes them, so that Linux may keep them in huge pages. With `hnsw_rs` as the quantization,
//! that library builds and searches the graph.

use hnsw_rs::prelude::Hnsw;
use quiver_index::{
    BuildControl, Effort, HnswGraph, HnswParams, Mapped, Metric, Quantization, VectorColumn, VectorIndex,
    search_segment,
};
use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::time::Instant;

type AnyError = Box<dyn std::error::Error>;

const K: usize = 10;
const PASSES: usize = 3;
const PIECE_BYTES: usize = 2 << 20;

fn main() -> Result<(), AnyError> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [directory, dim, threads, efs, options @ ..] = arguments.as_slice() else {
        return Err("usage: sweep FOLDER DIM THREADS EF,EF,… [QUANTIZATION [l2|cosine|ip]]".into());
    };
    let is_peer = options.first().is_some_and(|it| it == "hnsw_rs");
    let quantization =
        options.first().filter(|_| !is_peer).map_or(Ok(Quantization::Auto), |text| text.parse())?;
    let metric = match options.get(1).map(String::as_str) {
        None | Some("l2") => Metric::L2,
        Some("cosine") => Metric::Cosine,
        Some("ip") => Metric::InnerProduct,
        Some(other) => return Err(format!("unknown metric {other}").into()),
    };
    let (directory, dim, threads) = (Path::new(directory), dim.parse::<u16>()?, threads.parse()?);
    let base = floats(&directory.join("base"))?;
    let queries = floats(&directory.join("queries"))?;
    let truth: Vec<u32> = words(&directory.join("truth"))?.into_iter().map(u32::from_le_bytes).collect();
    let efs = efs.split(',').map(str::parse).collect::<Result<Vec<usize>, _>>()?;
    if is_peer {
        let began = Instant::now();
        let graph =
            build_with_hnsw_rs(&base.chunks_exact(usize::from(dim)).collect::<Vec<_>>(), metric, threads);
        let build = began.elapsed().as_secs_f64();
        let lines = sweep(&efs, &queries, &truth, |query, ef| {
            graph.search(query, K, ef).iter().map(|it| it.d_id as u32).collect()
        });
        println!("{{\"build_s\": {build:.2}, \"bytes\": null, \"ef\": {{{}}}}}", lines.join(", "));
        return Ok(());
    }

    let mut bytes = Vec::new();
    VectorColumn::write(&mut bytes, dim, base.chunks_exact(dim.into()).map(Some))?;
    let vectors = VectorColumn::open(mapped(&directory.join("vectors"), &bytes)?)?;
    drop((base, bytes));
    let began = Instant::now();
    let control = BuildControl { threads, ..BuildControl::unlimited() };
    let mut graph = Vec::new();
    let params = HnswParams { quantization, ..HnswParams::default() };
    HnswGraph::build(&vectors, metric, params, None, &control, &mut graph)?;
    let build = began.elapsed().as_secs_f64();
    let size = graph.len();
    let graph = VectorIndex::open(mapped(&directory.join("graph"), &graph)?)?;

    let lines = sweep(&efs, &queries, &truth, |query, ef| {
        let found = search_segment(&vectors, Some(&graph), metric, query, K, Effort::new(ef, 1), None, false);
        found.neighbors.iter().map(|it| it.row).collect()
    });
    println!("{{\"build_s\": {build:.2}, \"bytes\": {size}, \"ef\": {{{}}}}}", lines.join(", "));
    Ok(())
}

/// Quiver's distance kernels, because those of hnsw_rs use SIMD only with a feature that is off by default.
struct Kernel(Metric);

impl anndists::dist::Distance<f32> for Kernel {
    fn eval(&self, a: &[f32], b: &[f32]) -> f32 {
        self.0.score(a, b)
    }
}

fn build_with_hnsw_rs(rows: &[&[f32]], metric: Metric, threads: usize) -> Hnsw<'static, f32, Kernel> {
    let mut graph = Hnsw::new(16, rows.len(), 16, 64, Kernel(metric));
    std::thread::scope(|scope| {
        for first in 0..threads {
            let graph = &graph;
            scope.spawn(move || {
                (first..rows.len()).step_by(threads).for_each(|at| graph.insert((rows[at], at)))
            });
        }
    });
    graph.set_searching_mode(true);
    graph
}

/// Recall and speed at each ef, as JSON.
fn sweep(
    efs: &[usize],
    queries: &[f32],
    truth: &[u32],
    search: impl Fn(&[f32], usize) -> Vec<u32>,
) -> Vec<String> {
    let count = truth.len() / K;
    // Seconds and rows found.
    let mut results = vec![(f64::INFINITY, 0); efs.len()];
    for _ in 0..PASSES {
        for (ef, (best, hits)) in efs.iter().zip(&mut results) {
            let began = Instant::now();
            let answers = queries.chunks_exact(queries.len() / count).map(|query| search(query, K.max(*ef)));
            let answers: Vec<Vec<u32>> = answers.collect();
            *best = best.min(began.elapsed().as_secs_f64());
            let found = answers.iter().zip(truth.as_chunks::<K>().0);
            *hits = found.map(|(rows, truth)| rows.iter().filter(|row| truth.contains(row)).count()).sum();
        }
    }
    let line = |(ef, (best, hits)): (&usize, &(f64, usize))| {
        let (recall, speed) = (*hits as f64 / truth.len() as f64, count as f64 / best);
        format!("\"{ef}\": {{\"recall\": {recall:.4}, \"qps\": {speed:.0}}}")
    };
    efs.iter().zip(&results).map(line).collect()
}

fn mapped(path: &Path, bytes: &[u8]) -> Result<Mapped, AnyError> {
    let mut file = File::create(path)?;
    bytes.chunks(PIECE_BYTES).try_for_each(|piece| file.write_all(piece))?;
    let mapped = Mapped::from_file(path)?;
    // The deleted file's contents stay available while it is mapped.
    std::fs::remove_file(path)?;
    Ok(mapped)
}

fn words(path: &Path) -> Result<Vec<[u8; 4]>, AnyError> {
    Ok(std::fs::read(path)?.as_chunks().0.to_vec())
}

fn floats(path: &Path) -> Result<Vec<f32>, AnyError> {
    Ok(words(path)?.into_iter().map(f32::from_le_bytes).collect())
}
